package flotilla;

import java.io.IOException;
import java.lang.reflect.Type;

/** Converts values to and from JSON. Implementations must be thread-safe. The default is {@link JacksonCodec}. */
public interface JsonCodec {
    /** Returns a value, which is never null, as UTF-8 JSON. */
    byte[] encode(Object value) throws IOException;

    /** The same for a value with a declared type, which is {@code Object} if it has none. The SDK calls this one. */
    default byte[] encode(Object value, Type type) throws IOException {
        return encode(value);
    }

    /** Returns UTF-8 JSON as a value of a type, or throws if it is not one. */
    Object decode(byte[] json, Type type) throws IOException;
}
