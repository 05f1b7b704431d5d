package flotilla;

import java.nio.ByteBuffer;

/** The functions of flotilla_jni.c. */
final class Native {
    private Native() {}

    /** Loads libflotilla.so from a NUL-terminated path. Returns the problem, or null. */
    static native String load(ByteBuffer path);

    static native long open();

    static native int descriptor(long handle);

    static native long exchange(long handle, ByteBuffer in, int size, ByteBuffer out, int capacity);

    static native void close(long handle);

    static native int openEvent();

    static native void signalEvent(int event);

    static native void closeEvent(int event);

    /** Waits until the descriptor is readable or the event is signalled, and resets the event. */
    static native void await(int descriptor, int event, int milliseconds);

    /** Returns the unused bytes of the current thread's stack. */
    static native long stackLeft();
}
