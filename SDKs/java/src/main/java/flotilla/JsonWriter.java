package flotilla;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.time.Duration;
import java.time.Instant;
import java.util.Collection;
import java.util.Map;

/** Writes the JSON of options and requests, independently of the user's codec. */
final class JsonWriter {
    private static final Duration LONGEST = Duration.ofDays(36_500);
    private static final Instant LATEST = Instant.parse("2200-01-01T00:00:00Z");

    private final StringBuilder text = new StringBuilder();

    private JsonWriter() {}

    static byte[] write(Object value) {
        var writer = new JsonWriter();
        writer.value(value, 0);
        return writer.text.toString().getBytes(UTF_8);
    }

    /** Rounds up to milliseconds, within the range that the library takes. */
    static String text(Duration duration) {
        if (duration.isNegative()) return "0ms";
        return (duration.compareTo(LONGEST) > 0 ? LONGEST : duration).plusNanos(999_999).toMillis() + "ms";
    }

    static String text(Instant time) {
        return (time.isBefore(Instant.EPOCH) ? Instant.EPOCH : time.isAfter(LATEST) ? LATEST : time).toString();
    }

    private void value(Object value, int depth) {
        Check.that(depth < JsonReader.DEPTH_MAX, "the value is nested too deeply");
        if (value == null || value instanceof Json || value instanceof Boolean) {
            text.append(value);
        } else if (value instanceof Number number) {
            text.append(Json.parse(number.toString()));
        } else if (value instanceof CharSequence string) {
            string(string);
        } else if (value instanceof Duration duration) {
            string(text(duration));
        } else if (value instanceof Instant time) {
            string(text(time));
        } else if (value instanceof Enum<?> constant) {
            string(Names.camelCase(constant));
        } else if (value instanceof Map<?, ?> map) {
            text.append('{');
            for (Map.Entry<?, ?> member : map.entrySet()) {
                string(member.getKey().toString());
                text.append(':');
                value(member.getValue(), depth + 1);
                text.append(',');
            }
            close('}');
        } else if (value instanceof Collection<?> elements) {
            text.append('[');
            for (Object element : elements) {
                value(element, depth + 1);
                text.append(',');
            }
            close(']');
        } else {
            throw new FlotillaException(ErrorCode.UNENCODABLE, "Json.of cannot convert a " + value.getClass()
                    .getName());
        }
    }

    private void close(char end) {
        if (text.charAt(text.length() - 1) == ',') text.setLength(text.length() - 1);
        text.append(end);
    }

    private void string(CharSequence string) {
        text.append('"');
        for (int i = 0; i < string.length(); i++) {
            char c = string.charAt(i);
            if (c < ' ') {
                text.append(c < 16 ? "\\u000" : "\\u001").append(Character.forDigit(c & 15, 16));
            } else {
                text.append(c == '"' || c == '\\' ? "\\" : "").append(c);
            }
        }
        text.append('"');
    }
}
