package flotilla;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.math.BigDecimal;
import java.math.BigInteger;
import java.math.MathContext;
import java.util.Arrays;

/** Tells which parts of an exception the engine's parser accepts. It is stricter than Jackson. */
final class Storable {
    static final String REASON = "its JSON has too large a number, invalid text, a duplicate key or too many levels;"
            + " use a String or a byte[]";
    /** The rest of the engine's 128 levels is for the documents around a member. */
    private static final int DEPTH_MAX = 116;

    private Storable() {}

    static boolean is(Json json) {
        return Arrays.equals(json.bytes(), json.toString().getBytes(UTF_8)) && is(json, 0);
    }

    private static boolean is(Json json, int depth) {
        return depth <= DEPTH_MAX && switch (json.bytes()[0]) {
            case '{' -> {
                var reader = new JsonReader(json.bytes());
                yield reader.members().entrySet().stream().allMatch(
                        member -> isText(member.getKey()) && is(member.getValue(), depth + 1)) && !reader.hasMetDuplicate;
            }
            case '[' -> json.elements().stream().allMatch(element -> is(element, depth + 1));
            case '"' -> isText(json.asText());
            case 't', 'f', 'n' -> true;
            default -> isNumber(json.toString());
        };
    }

    static boolean isText(String text) {
        return UTF_8.newEncoder().canEncode(text);
    }

    /** An integer must fit 64 bits or be the shortest text of a double, which Double.toString misses before JDK 19. */
    private static boolean isNumber(String text) {
        double rounded = Double.parseDouble(text);
        if (Double.isInfinite(rounded)) return false;
        if (Math.abs(rounded) < 1e18 || !text.matches("-?\\d+")) return true;
        var whole = new BigInteger(text);
        if (whole.bitLength() <= (whole.signum() < 0 ? 63 : 64)) return true;
        for (int digits = 1; ; digits++) {
            BigDecimal shortest = new BigDecimal(rounded, new MathContext(digits));
            if (shortest.doubleValue() == rounded) return shortest.toBigInteger().equals(whole);
        }
    }
}
