package flotilla;

import java.io.IOException;
import java.lang.reflect.Type;

/** Converts values to and from JSON. Implementations must be thread-safe. The default is {@link JacksonCodec}. */
public interface JsonCodec {
    /** Returns a value, which is never null, as UTF-8 JSON. */
    byte[] encode(Object value) throws IOException;

    /** Returns UTF-8 JSON as a value of a type, or throws if it is not one. */
    Object decode(byte[] json, Type type) throws IOException;
}
