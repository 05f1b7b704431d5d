package flotilla;

import java.lang.System.Logger;
import java.lang.System.Logger.Level;
import java.text.MessageFormat;
import java.util.ResourceBundle;
import java.util.function.BooleanSupplier;

/** A logger that prefixes the workflow ID, and drops lines while a condition holds. */
record RunLogger(Logger target, String workflowId, BooleanSupplier isMuted) implements Logger {
    RunLogger {
        target = new SafeLogger(target);
    }

    @Override
    public String getName() {
        return target.getName();
    }

    @Override
    public boolean isLoggable(Level level) {
        return !isMuted.getAsBoolean() && target.isLoggable(level);
    }

    @Override
    public void log(Level level, ResourceBundle bundle, String message, Throwable thrown) {
        if (isLoggable(level)) target.log(level, "[" + workflowId + "] " + localize(bundle, message), thrown);
    }

    @Override
    public void log(Level level, ResourceBundle bundle, String format, Object... values) {
        if (!isLoggable(level)) return;
        String text = localize(bundle, format);
        if (values != null && values.length > 0) text = MessageFormat.format(text, values);
        target.log(level, "[" + workflowId + "] " + text);
    }

    private static String localize(ResourceBundle bundle, String key) {
        return bundle != null && key != null && bundle.containsKey(key) ? bundle.getString(key) : key;
    }
}
