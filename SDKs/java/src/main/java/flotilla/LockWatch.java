package flotilla;

import java.util.Arrays;
import java.util.stream.Collectors;

/** Finds a thread that stays at one lock. It reads stacks, because the JVM names no lock's owner for a virtual thread. */
final class LockWatch {
    private static final int STUCK_SECONDS = 30;

    private String place;
    private int seconds;

    /** Called once a second. Returns the lock's callers if the thread is stuck, or else null. */
    String look(Thread thread) {
        String current = callersOfLock(thread);
        seconds = current != null && current.equals(place) ? seconds + 1 : 0;
        place = current;
        return seconds >= STUCK_SECONDS ? current : null;
    }

    private static String callersOfLock(Thread thread) {
        Thread.State state = thread.getState();
        StackTraceElement[] stack = thread.getStackTrace();
        boolean isAtLock = state == Thread.State.BLOCKED || state == Thread.State.WAITING && Arrays.stream(stack)
                .anyMatch(frame -> frame.getClassName().startsWith("java.util.concurrent.locks.Reentrant"));
        return !isAtLock ? null : Arrays.stream(stack).dropWhile(frame -> "java.base".equals(frame.getModuleName())).limit(4)
                .map(frame -> frame.getFileName() + ":" + frame.getLineNumber()).collect(Collectors.joining(", from "));
    }
}
