import flotilla.DurableObject;
import flotilla.Node;
import flotilla.ObjectMethod;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.stream.IntStream;

/** A counter for each key, as a durable object. A call with an ID counts once, however often it is sent. */
public final class KeyedCounter {
    static final ObjectMethod<Integer, Integer> ADD = ObjectMethod.of("add", Integer.class, Integer.class);

    /** The calls of one key run one at a time, so the method needs no lock. */
    static final DurableObject<Integer> COUNTER = DurableObject.of("counter", 1, Integer.class, 0)
            .on(ADD, (count, amount) -> {
                count.set(count.get() + amount);
                return count.get();
            });

    private KeyedCounter() {}

    public static void main(String[] arguments) {
        try (var node = Node.builder().inMemory().add(COUNTER).open()) {
            List<String> keys = List.of("even", "odd");
            var calls = IntStream.range(0, 50).mapToObj(n -> node.call(COUNTER, keys.get(n % 2), ADD, 1)).toList();
            calls.forEach(CompletableFuture::join);
            for (String key : keys) {
                node.call(COUNTER, key, ADD, 10, "ten").join();
                // A caller that has lost the response sends the call again.
                System.out.println(key + ": " + node.call(COUNTER, key, ADD, 10, "ten").join());
            }
        }
    }
}
