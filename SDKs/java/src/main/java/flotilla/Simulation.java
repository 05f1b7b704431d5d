package flotilla;

import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.stream.Stream;

/**
 * A simulated fleet in virtual time, on which your workflows and steps really run.
 *
 * <p>Waiting for a result skips to the next deadline of any run. If there is none, the wait fails with
 * {@code TIMED_OUT} and says what the run waits for. Nodes are numbered from 1. The methods that inject faults block.
 */
public final class Simulation extends Client {
    /** Configures a simulation. */
    public static final class Builder extends ClientBuilder<Builder> {
        private long seed = 1;

        private Builder() {}

        /** Sets the seed of the network's and the disks' behavior. The default is 1. */
        public Builder seed(long value) {
            seed = value;
            return option("seed", value);
        }

        /** Sets the number of nodes. The default is 3. */
        public Builder nodes(int count) {
            return option("nodes", count);
        }

        /** Sets whether waiting for a result skips time. The default is true. */
        public Builder skipsTime(boolean skips) {
            return option("skipsTime", skips);
        }

        /** Starts the simulated fleet. */
        public Simulation open() {
            return new Simulation(this);
        }
    }

    private final long seed;
    private final Replayer.Builder replayer = Replayer.builder();

    private Simulation(Builder builder) {
        super(Host.open("simulation", builder));
        seed = builder.seed;
        replayer.definitions.addAll(builder.definitions);
        replayer.interceptors.addAll(builder.interceptors);
        replayer.codec = builder.codec;
    }

    /** Returns a new builder. */
    public static Builder builder() {
        return new Builder();
    }

    private Json act(String action, Object... members) {
        return Request.await(to("POST", "/host/simulation/" + action).body(Json.object(members)).json());
    }

    /** Returns the seed. */
    public long seed() {
        return seed;
    }

    /** Returns the virtual time. */
    public Instant now() {
        return Instant.parse(act("state").get("now").asText());
    }

    /** Moves the clocks forward at once. */
    public void skip(Duration duration) {
        act("skip", "duration", duration);
    }

    /** Simulates every moment of a period. */
    public void advance(Duration duration) {
        act("advance", "duration", duration);
    }

    /** Returns the numbers of the nodes that are running. */
    public List<Integer> runningNodes() {
        return act("state").get("running").elements().stream().map(node -> (int) node.asLong()).toList();
    }

    /** Kills a node's process. */
    public void crash(int node) {
        act("crash", "node", node);
    }

    /** Kills a node, and drops what it has not synced to its disk. */
    public void cutPower(int node) {
        act("crash", "node", node, "powerLoss", true);
    }

    /** Stops a node gracefully. */
    public void stop(int node) {
        act("stop", "node", node);
    }

    /** Restarts a node. To simulate a deployment, name those of the simulation's workflows that it has now. */
    public void restart(int node, Workflow<?, ?>... workflows) {
        act("restart", "node", node, "workflows", describe(workflows));
    }

    /** Adds a node with the named workflows, or with all of them. Returns its number. */
    public int addNode(Workflow<?, ?>... workflows) {
        return (int) act("addNode", "workflows", describe(workflows)).get("node").asLong();
    }

    private List<Json> describe(Workflow<?, ?>[] workflows) {
        if (workflows.length == 0) return null;
        for (Workflow<?, ?> each : workflows) {
            Workflow<?, ?> own = host.registry.workflow(each.name(), each.version());
            if (own == null || each.function == null || own.function == each.function) continue;
            // A factory or a method reference may have made the same code twice, so this is no error.
            Log.LOGGER.log(System.Logger.Level.WARNING,
                    "a simulation cannot swap the code of " + each + "; test a change with a Replayer");
        }
        return Stream.of(workflows).map(each -> Json.object("name", each.name(), "version", each.version())).toList();
    }

    /** Cuts the network between two sets of nodes. */
    public void partition(List<Integer> side, List<Integer> other) {
        act("partition", "side", side, "other", other);
    }

    /** Ends all partitions. */
    public void heal() {
        act("heal");
    }

    /** Makes the next attempts of a step throw, instead of running its code. */
    public void failStep(String step, int times, Throwable error) {
        failStep(step, null, times, false, error);
    }

    /**
     * Makes the next attempts of a step throw.
     *
     * @param workflowId the run whose step fails, or null for any run
     * @param afterEffect whether the step's code runs first, as when a response is lost
     */
    public void failStep(String step, String workflowId, int times, boolean afterEffect, Throwable error) {
        act("failStep", "step", step, "workflowId", workflowId, "times", times, "afterEffect", afterEffect,
                "error", host.errors.describe(error));
    }

    /** Returns the simulation's log of events. */
    public String eventLog() {
        return act("state").get("log").asText();
    }

    /** Replays every run so far, and throws an {@link AssertionError} if its code is not deterministic. */
    public void verifyReplays() {
        heal();
        List<Integer> running = runningNodes();
        for (Json node : act("state").get("nodes").elements()) {
            if (!running.contains((int) node.asLong())) restart((int) node.asLong());
        }
        List<RunInfo> runs = list(RunFilter.all().internal(false))
                .filter(info -> host.registry.workflow(info.type(), info.version()) != null).toList();
        try (Replayer checker = replayer.open()) {
            for (RunInfo info : runs) checker.verify(Request.await(run(info.id()).history()));
        }
    }
}
