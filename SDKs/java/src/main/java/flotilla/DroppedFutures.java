package flotilla;

import java.io.IOException;
import java.lang.System.Logger.Level;
import java.nio.ByteBuffer;
import java.util.Arrays;
import java.util.regex.Pattern;

/**
 * Warns of steps such as {@code step -> chargeAsync()}, whose future the compiler discards. It cannot refuse them: a lambda
 * reveals only the class that declares it, and a step may drop a future on purpose.
 */
final class DroppedFutures {
    private static final Pattern RETURNS_FUTURE = Pattern.compile("(.+)\\(.*\\)L.*(Future|/CompletionStage);");
    private static final String LAST_PARAMETER = "Lflotilla/StepContext;)";
    private static final byte POP = 0x57;
    private static final byte RETURN = (byte) 0xb1;
    private static final byte INVOKEVIRTUAL = (byte) 0xb6;
    private static final byte INVOKEINTERFACE = (byte) 0xb9;

    private static final ClassValue<Boolean> CHECKED = new ClassValue<>() {
        @Override
        protected Boolean computeValue(Class<?> type) {
            try {
                int suffix = type.getName().indexOf("$$Lambda");
                if (suffix > 0) return get(Class.forName(type.getName().substring(0, suffix), false, type.getClassLoader()));
                check(new ClassFile(type), type.getName());
                return true;
            } catch (IOException | ClassNotFoundException | RuntimeException e) {
                // A step must run even if its class cannot be read.
                return false;
            }
        }
    };

    private DroppedFutures() {}

    /** Checks all steps of the class that declares this one, once. */
    static void warnOf(StepAction action) {
        CHECKED.get(action.getClass());
    }

    private static void check(ClassFile file, String name) {
        file.methods.forEach((method, code) -> {
            if (!method.endsWith(LAST_PARAMETER + "V")) return;
            warn(file.method(discardedCall(code.bytes())), name + ":" + Arrays.stream(code.lines()).max().orElse(0));
        });
        file.handles.stream().map(file::method).filter(method -> method.contains(LAST_PARAMETER))
                .filter(method -> !method.startsWith("lambda$")).forEach(method -> warn(method, name));
    }

    /** Returns the constant of a final call whose result is discarded, or 0. */
    private static int discardedCall(byte[] code) {
        int pop = code.length - 2;
        if (pop < 3 || code[pop] != POP || code[pop + 1] != RETURN) return 0;
        int call = pop >= 5 && code[pop - 5] == INVOKEINTERFACE && code[pop - 1] == 0 ? pop - 5 : pop - 3;
        return code[call] >= INVOKEVIRTUAL && code[call] <= INVOKEINTERFACE ? ByteBuffer.wrap(code).getChar(call + 1) : 0;
    }

    private static void warn(String method, String place) {
        var match = RETURNS_FUTURE.matcher(method);
        if (!match.matches()) return;
        Log.LOGGER.log(Level.WARNING, "a step in " + place + " drops the future of " + match.group(1)
                + "(), and so succeeds even if that fails; wait for it with join() or get()");
    }
}
