package conformance;

import flotilla.Client;
import flotilla.ClientBuilder;
import flotilla.Node;
import flotilla.WorkflowWorker;
import java.util.Arrays;
import java.util.concurrent.CompletableFuture;

/** The Java program of the conformance suite. See Tests/Conformance/README.md. */
public final class Main {
    private Main() {}

    /** Runs a node or a worker until SIGTERM. */
    public static void main(String[] words) {
        System.setProperty("java.util.logging.SimpleFormatter.format", "%4$s %5$s%6$s%n");
        var opened = new CompletableFuture<Client>();
        // The JVM's own status after SIGTERM is 143, and the driver expects 0. A node serves before open() returns.
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            opened.join().close();
            Runtime.getRuntime().halt(0);
        }));
        try {
            opened.complete(words[0].equals("node")
                    ? configure(Node.builder(), words).add(Messages.BEACON).open()
                    : configure(WorkflowWorker.builder(), words).open());
            opened.join().whenClosed().join();
        } catch (RuntimeException | Error e) {
            e.printStackTrace();
            Runtime.getRuntime().halt(1);
        }
    }

    private static <B extends ClientBuilder<B>> B configure(B builder, String[] words) {
        for (String word : Arrays.asList(words).subList(2, words.length)) {
            String[] parts = word.substring(2).split("=", 2);
            builder.set(parts[0], parts.length == 2 ? parts[1] : true);
        }
        return builder.add(Support.DECLINED).add(Steps.ALL).add(Branches.ALL).add(Messages.ALL).add(Orders.ALL)
                .add(Portable.ALL).add(Handlers.ALL).add(Streams.ALL)
                .replayAlways(System.getenv("FLOTILLA_CONFORMANCE_REPLAY_ALWAYS") != null).closeOnExit(false);
    }
}
