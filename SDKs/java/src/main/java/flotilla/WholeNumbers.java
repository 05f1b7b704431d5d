package flotilla;

import com.fasterxml.jackson.core.JsonFactory;
import com.fasterxml.jackson.core.JsonGenerator;
import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.core.JsonStreamContext;
import com.fasterxml.jackson.core.JsonToken;
import com.fasterxml.jackson.databind.JsonMappingException;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.math.BigDecimal;
import java.util.Objects;

/** Lets an integer type take {@code 1.0}, as other languages write it, while decimals keep their scale. */
final class WholeNumbers {
    private static final JsonFactory FACTORY = new JsonFactory();
    private static final int DIGITS_MAX = 40;

    private WholeNumbers() {}

    /** Drops the zero fractions in the members named like the one that has failed, or in all. Null if it has none. */
    static byte[] corrected(byte[] json, JsonMappingException failure, boolean inAll) throws IOException {
        String name = null;
        for (JsonMappingException.Reference part : failure.getPath()) {
            if (part.getFieldName() != null) name = part.getFieldName();
        }
        var bytes = new ByteArrayOutputStream(json.length);
        boolean hasChanged = false;
        try (JsonParser in = FACTORY.createParser(json); JsonGenerator out = FACTORY.createGenerator(bytes)) {
            for (JsonToken token; (token = in.nextToken()) != null; ) {
                if (!token.isNumeric()) {
                    out.copyCurrentEvent(in);
                    continue;
                }
                boolean applies = token == JsonToken.VALUE_NUMBER_FLOAT && (inAll || Objects.equals(name, nameOf(in)));
                String text = applies ? whole(in.getText()) : in.getText();
                hasChanged |= !text.equals(in.getText());
                out.writeNumber(text);
            }
        }
        return hasChanged ? bytes.toByteArray() : null;
    }

    private static String nameOf(JsonParser in) {
        JsonStreamContext context = in.getParsingContext();
        while (context.inArray()) context = context.getParent();
        return context.getCurrentName();
    }

    private static String whole(String text) {
        // The limits keep a huge exponent from being expanded.
        if (text.length() > DIGITS_MAX || text.matches(".*[eE][+-]?\\d{3,}")) return text;
        BigDecimal number = new BigDecimal(text).stripTrailingZeros();
        return number.scale() <= 0 ? number.toBigInteger().toString() : text;
    }
}
