package guides;

import flotilla.Definition;
import flotilla.Run;
import flotilla.Simulation;
import flotilla.Workflow;
import java.io.IOException;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;

/** The outside world that the snippets call, and a simulation to run them in. */
abstract class Shop {
    static final List<String> EFFECTS = new CopyOnWriteArrayList<>();

    static final class CardRefused extends RuntimeException {
        private static final long serialVersionUID = 1;
    }

    Simulation node;

    @BeforeEach
    void forgetEffects() {
        EFFECTS.clear();
    }

    @AfterEach
    void replayAndClose() {
        try (Simulation simulation = node) {
            if (simulation != null) simulation.verifyReplays();
        }
    }

    /** Runs a function as the workflow "order-17" in a new simulation. */
    Run<String> start(Workflow.Code<String, String> code, Definition... others) {
        var workflow = Workflow.of("snippet", 1, String.class, String.class, code);
        node = Simulation.builder().add(workflow).add(others).open();
        return node.start(workflow, "order-17", "kettle").join();
    }

    static String charge(String order, String key) {
        EFFECTS.add("charge " + order);
        if (order.equals("yacht")) throw new CardRefused();
        return "receipt";
    }

    static void copy(int block) throws IOException {
        EFFECTS.add("copy " + block);
        if (EFFECTS.size() == 2) throw new IOException("the disk is busy");
    }

    static String track(String parcel) {
        EFFECTS.add("track " + parcel);
        return EFFECTS.size() == 1 ? "packed" : "shipped";
    }

    static String ship(String order) throws IOException {
        throw new IOException("no " + order + " is left");
    }

    static String resize(String photo) {
        return photo.substring(0, 1);
    }

    static void pay(String person, int amount) {
        EFFECTS.add("pay " + person + " " + amount);
    }

    static void sendMail(String receipt) {
        EFFECTS.add("mail " + receipt);
    }

    static void refund(String order) {
        EFFECTS.add("refund " + order);
    }

    static void release(String order) {
        EFFECTS.add("release " + order);
    }

    static void wrap(String order) {
        EFFECTS.add("wrap " + order);
    }

    static void show(int value) {
        EFFECTS.add("show " + value);
    }
}
