package flotilla;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.util.Objects;
import java.util.function.Consumer;

/** One message of the protocol in docs/reference/c-abi.md. */
final class Frame {
    static final byte[] EMPTY = {};
    private static final int HEADER = 32;
    /** Below the protocol's limit, whose violation would close the handle. */
    static final int SIZE_MAX = 256 << 20;

    final int kind;
    int flags;
    int call;
    int scope;
    long execution;
    String name = "";
    byte[] options = EMPTY;
    byte[] payload = EMPTY;

    Frame(int kind) {
        this.kind = kind;
    }

    Frame(int kind, String name) {
        this.kind = kind;
        this.name = Objects.requireNonNull(name, "name");
    }

    Frame call(int number) {
        call = number;
        return this;
    }

    Frame scope(int number) {
        scope = number;
        return this;
    }

    Frame flags(int more) {
        flags |= more;
        return this;
    }

    Frame options(Json json) {
        options = json.bytes();
        return this;
    }

    /** Sets the options from names and values in turn. */
    Frame options(Object... members) {
        return options(Json.object(members));
    }

    Frame payload(byte[] bytes) {
        payload = bytes;
        return this;
    }

    Frame text(String text) {
        return payload(text.getBytes(UTF_8));
    }

    boolean has(int flag) {
        return (flags & flag) != 0;
    }

    byte[] encode() {
        byte[] text = name.getBytes(UTF_8);
        long size = (long) HEADER + text.length + options.length + payload.length;
        if (size > SIZE_MAX) throw new FlotillaException(ErrorCode.INPUT_TOO_LARGE, "a call has " + size + " bytes");
        return ByteBuffer.allocate((int) size).order(ByteOrder.LITTLE_ENDIAN)
                .putInt((int) size).putShort((short) kind).putShort((short) flags)
                .putInt(text.length).putInt(options.length).putInt(call).putInt(scope).putLong(execution)
                .put(text).put(options).put(payload).array();
    }

    /** Reassembles frames from a byte stream that may be split anywhere. */
    static final class Reader {
        private static final int USUAL = 1 << 16;
        private ByteBuffer buffer = allocate(USUAL);

        private static ByteBuffer allocate(int size) {
            return ByteBuffer.allocate(size).order(ByteOrder.LITTLE_ENDIAN);
        }

        void read(ByteBuffer bytes, Consumer<Frame> handler) {
            if (buffer.remaining() < bytes.remaining()) {
                int needed = buffer.position() + bytes.remaining();
                buffer = allocate(Math.max(needed, buffer.position() < 4 ? 0 : buffer.getInt(0))).put(buffer.flip());
            }
            buffer.put(bytes);
            if (buffer.position() < HEADER || buffer.position() < buffer.getInt(0)) return;
            buffer.flip();
            while (buffer.remaining() >= HEADER && buffer.remaining() >= buffer.getInt(buffer.position())) {
                handler.accept(next());
            }
            boolean shrinks = buffer.capacity() > 16 * USUAL && buffer.remaining() <= USUAL;
            buffer = shrinks ? allocate(USUAL).put(buffer) : buffer.compact();
        }

        private Frame next() {
            int size = buffer.getInt();
            var frame = new Frame(buffer.getShort() & 0xFFFF);
            frame.flags = buffer.getShort() & 0xFFFF;
            int nameSize = buffer.getInt();
            int optionsSize = buffer.getInt();
            frame.call = buffer.getInt();
            frame.scope = buffer.getInt();
            frame.execution = buffer.getLong();
            if (nameSize > 0) frame.name = new String(take(nameSize), UTF_8);
            frame.options = take(optionsSize);
            frame.payload = take(size - HEADER - nameSize - optionsSize);
            return frame;
        }

        private byte[] take(int count) {
            if (count == 0) return EMPTY;
            byte[] bytes = new byte[count];
            buffer.get(bytes);
            return bytes;
        }
    }
}
