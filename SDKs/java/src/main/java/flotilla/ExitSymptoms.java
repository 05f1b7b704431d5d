package flotilla;

import java.net.SocketException;
import java.util.concurrent.CancellationException;
import java.util.concurrent.RejectedExecutionException;
import java.util.regex.Pattern;

/** Recognizes failures that the end of the process may have caused. Few have a class of their own, so text counts. */
final class ExitSymptoms {
    /** A process that dies of SIGHUP, SIGINT or SIGTERM has the exit value 128 plus the signal. */
    private static final Pattern SIGNAL =
            Pattern.compile("(?i)(exit|status|code|return)\\D{0,20}(129|130|143)\\b|\\bSIG(HUP|INT|TERM)\\b");
    private static final Pattern CLOSING =
            Pattern.compile("(?i)closed|closing|shut(ting)? ?down|stopped|terminated|destroyed|interrupt");

    private ExitSymptoms() {}

    static boolean namesSignal(Throwable error) {
        return Errors.chain(error).stream().anyMatch(link -> SIGNAL.matcher(Errors.message(link)).find());
    }

    static boolean namesClosing(Throwable error) {
        return Errors.chain(error).stream().anyMatch(link -> link instanceof RejectedExecutionException
                || link instanceof CancellationException || link instanceof SocketException
                || CLOSING.matcher(link.getClass().getName() + " " + Errors.message(link)).find());
    }
}
