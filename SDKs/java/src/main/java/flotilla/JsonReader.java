package flotilla;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

/** Validates JSON and splits it one level at a time, so that the user's values reach the codec unchanged. */
final class JsonReader {
    static final int DEPTH_MAX = 600;

    /** Whether {@link #members} has read a key twice. */
    boolean hasMetDuplicate;
    private final byte[] bytes;
    private int position;

    JsonReader(byte[] bytes) {
        this.bytes = bytes;
    }

    Json document() {
        Json value = value();
        skipSpace();
        expect(position == bytes.length);
        return value;
    }

    Map<String, Json> members() {
        Map<String, Json> members = new LinkedHashMap<>();
        for (boolean more = open('}'); more; more = next('}')) {
            String name = string();
            expect(take(':'));
            hasMetDuplicate |= members.put(name, value()) != null;
        }
        return members;
    }

    List<Json> elements() {
        List<Json> elements = new ArrayList<>();
        for (boolean more = open(']'); more; more = next(']')) elements.add(value());
        return elements;
    }

    String string() {
        skipSpace();
        int start = position + 1;
        skipString();
        String raw = new String(bytes, start, position - 1 - start, UTF_8);
        if (raw.indexOf('\\') < 0) return raw;
        var text = new StringBuilder();
        for (int i = 0; i < raw.length(); i++) {
            if (raw.charAt(i) != '\\') {
                text.append(raw.charAt(i));
            } else if (raw.charAt(++i) == 'u') {
                text.append((char) Integer.parseInt(raw, i + 1, i + 5, 16));
                i += 4;
            } else {
                text.append("\"\\/\b\f\n\r\t".charAt("\"\\/bfnrt".indexOf(raw.charAt(i))));
            }
        }
        return text.toString();
    }

    private Json value() {
        skipSpace();
        int start = position;
        skipValue(0);
        return Json.wrap(Arrays.copyOfRange(bytes, start, position));
    }

    private void skipValue(int depth) {
        Check.that(depth < DEPTH_MAX, "the JSON is nested too deeply");
        skipSpace();
        switch (peek()) {
            case '{' -> {
                for (boolean more = open('}'); more; more = next('}')) {
                    skipString();
                    expect(take(':'));
                    skipValue(depth + 1);
                }
            }
            case '[' -> {
                for (boolean more = open(']'); more; more = next(']')) skipValue(depth + 1);
            }
            case '"' -> skipString();
            case 't' -> skipWord("true");
            case 'f' -> skipWord("false");
            case 'n' -> skipWord("null");
            default -> {
                accept("-");
                if (!accept("0")) skipDigits();
                if (accept(".")) skipDigits();
                if (accept("eE")) {
                    accept("+-");
                    skipDigits();
                }
            }
        }
    }

    private void skipString() {
        expect(take('"'));
        for (int c; (c = peek()) != '"'; ) {
            expect(c >= ' ');
            position++;
            if (c == '\\' && !accept("\"\\/bfnrt")) {
                expect(accept("u"));
                for (int i = 0; i < 4; i++) expect(accept("0123456789abcdefABCDEF"));
            }
        }
        position++;
    }

    private void skipWord(String word) {
        for (int i = 0; i < word.length(); i++, position++) expect(peek() == word.charAt(i));
    }

    private void skipDigits() {
        int start = position;
        while (peek() >= '0' && peek() <= '9') position++;
        expect(position > start);
    }

    private void skipSpace() {
        while (peek() == ' ' || peek() == '\n' || peek() == '\r' || peek() == '\t') position++;
    }

    /** Enters an object or an array, and returns whether it has content. */
    private boolean open(char end) {
        position++;
        return !take(end);
    }

    private boolean next(char end) {
        if (take(',')) return true;
        expect(take(end));
        return false;
    }

    private boolean take(char token) {
        skipSpace();
        if (peek() != token) return false;
        position++;
        return true;
    }

    private boolean accept(String characters) {
        if (peek() < 0 || characters.indexOf(peek()) < 0) return false;
        position++;
        return true;
    }

    private int peek() {
        return position < bytes.length ? bytes[position] & 0xFF : -1;
    }

    private void expect(boolean holds) {
        if (!holds) throw new FlotillaException(ErrorCode.INVALID_INPUT, "invalid JSON at byte " + position);
    }
}
