package flotilla;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.lang.System.Logger;
import java.lang.System.Logger.Level;
import java.util.List;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;

/** Passes log lines to {@link System.Logger} on a thread of their own, because handlers may block. */
final class Log {
    static final Logger LOGGER = new SafeLogger(System.getLogger("flotilla"));
    static final Logger WORKFLOWS = System.getLogger("flotilla.workflow");

    private final ThreadFactory threads = Threads.platform("flotilla-log");
    private volatile Thread thread;
    private final ThreadPoolExecutor writer = new ThreadPoolExecutor(
            0, 1, 1, TimeUnit.SECONDS, new LinkedBlockingQueue<>(10_000), task -> thread = threads.newThread(task),
            new ThreadPoolExecutor.DiscardPolicy());

    /** Returns the library's name for the lowest level that is logged. */
    static String threshold() {
        for (Level level : List.of(Level.TRACE, Level.DEBUG, Level.INFO, Level.WARNING)) {
            if (LOGGER.isLoggable(level)) return Names.camelCase(level);
        }
        return "error";
    }

    /** Logs an exception of the user's code, whose methods may themselves throw. */
    static void failure(String message, Throwable error) {
        LOGGER.log(Level.WARNING, message, error);
    }

    /** Waits for the thread to end, since servlet containers report it as a leak. Later lines are still written. */
    void close(long millisMax) {
        writer.setKeepAliveTime(1, TimeUnit.MILLISECONDS);
        try {
            if (thread != null) thread.join(millisMax);
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        }
    }

    void write(Frame line) {
        var text = new StringBuilder(new String(line.payload, UTF_8));
        Json.wrap(line.options).strings().forEach((name, value) -> text.append(' ' + name + '=' + value));
        Level level = switch (line.name) {
            case "trace" -> Level.TRACE;
            case "debug" -> Level.DEBUG;
            case "info", "notice" -> Level.INFO;
            case "warning" -> Level.WARNING;
            default -> Level.ERROR;
        };
        write(level, text.toString(), null);
    }

    void write(Level level, String text, Throwable error) {
        try {
            writer.execute(() -> LOGGER.log(level, text, error));
        } catch (OutOfMemoryError e) {
            // No thread can be started. The line stays in the queue for the next one.
        }
    }
}
