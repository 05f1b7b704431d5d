package flotilla;

import java.lang.invoke.MethodHandleProxies;
import java.lang.invoke.MethodHandles;
import java.lang.invoke.MethodType;
import java.lang.reflect.Method;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CountDownLatch;

/**
 * Catches SIGTERM and SIGINT. A shutdown hook would race with the hooks that close what steps use. This uses
 * reflection, because javac's warning about {@code sun.misc.Signal} cannot be suppressed.
 */
final class Termination {
    private Termination() {}

    /** Waits for a latch that either signal also counts down, and restores the earlier handlers. */
    static void await(CountDownLatch latch) throws InterruptedException, ReflectiveOperationException {
        Class<?> signalType = Class.forName("sun.misc.Signal");
        Class<?> handlerType = Class.forName("sun.misc.SignalHandler");
        Method install = signalType.getMethod("handle", signalType, handlerType);
        var countDown = MethodHandles.lookup().bind(latch, "countDown", MethodType.methodType(void.class));
        Object handler = MethodHandleProxies.asInterfaceInstance(
                handlerType, MethodHandles.dropArguments(countDown, 0, signalType));
        Map<Object, Object> earlier = new HashMap<>();
        try {
            for (String name : List.of("TERM", "INT")) {
                Object signal = signalType.getConstructor(String.class).newInstance(name);
                earlier.put(signal, install.invoke(null, signal, handler));
            }
            latch.await();
        } finally {
            for (var entry : earlier.entrySet()) install.invoke(null, entry.getKey(), entry.getValue());
        }
    }
}
