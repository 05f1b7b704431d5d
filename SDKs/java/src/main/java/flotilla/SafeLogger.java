package flotilla;

import java.io.PrintWriter;
import java.io.Writer;
import java.lang.System.Logger;
import java.lang.System.Logger.Level;
import java.util.ResourceBundle;

/** A logger that never throws. The application's handlers and filters may, and that must not change a run. */
record SafeLogger(Logger target) implements Logger {
    @Override
    public String getName() {
        return target.getName();
    }

    @Override
    public boolean isLoggable(Level level) {
        try {
            return target.isLoggable(level);
        } catch (Throwable e) {
            return false;
        }
    }

    @Override
    public void log(Level level, ResourceBundle bundle, String message, Throwable thrown) {
        try {
            // The JDK's handlers drop a line that they cannot format, and do not throw.
            if (thrown != null && isLoggable(level)) thrown.printStackTrace(new PrintWriter(Writer.nullWriter()));
            target.log(level, bundle, message, thrown);
        } catch (Throwable e) {
            // The exception's own methods may have thrown.
            if (thrown == null) return;
            String detail = Errors.message(thrown);
            log(level, message + ": " + thrown.getClass().getName() + (detail.isEmpty() ? "" : ": " + detail));
        }
    }

    @Override
    public void log(Level level, ResourceBundle bundle, String format, Object... values) {
        try {
            target.log(level, bundle, format, values);
        } catch (Throwable e) {
            // There is nowhere left to report it.
        }
    }
}
