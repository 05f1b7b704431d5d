package flotilla;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.Locale;

/** Spellings that the protocol and the HTTP API require. */
final class Names {
    private Names() {}

    static String camelCase(Enum<?> constant) {
        String[] words = constant.name().toLowerCase(Locale.ROOT).split("_");
        var text = new StringBuilder(words[0]);
        for (int i = 1; i < words.length; i++) {
            text.append(Character.toUpperCase(words[i].charAt(0))).append(words[i].substring(1));
        }
        return text.toString();
    }

    static <E extends Enum<E>> E parse(Class<E> type, String name) {
        for (E constant : type.getEnumConstants()) {
            if (camelCase(constant).equals(name)) return constant;
        }
        throw new FlotillaException(ErrorCode.UNEXPECTED_ANSWER, name + " is not a known " + type.getSimpleName());
    }

    /** Percent-encodes a path segment or a query value. */
    static String escape(String text) {
        var escaped = new StringBuilder();
        for (byte b : text.getBytes(UTF_8)) {
            if (b > 0 && (Character.isLetterOrDigit(b) || b == '-' || b == '_')) {
                escaped.append((char) b);
            } else {
                escaped.append('%').append(Character.forDigit(b >> 4 & 15, 16)).append(Character.forDigit(b & 15, 16));
            }
        }
        return escaped.toString();
    }
}
