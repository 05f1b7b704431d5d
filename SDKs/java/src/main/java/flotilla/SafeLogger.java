package flotilla;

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
            target.log(level, bundle, message, thrown);
        } catch (Throwable e) {
            // The exception's own methods may have thrown.
            if (thrown != null) log(level, message + ": " + thrown.getClass().getName());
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
