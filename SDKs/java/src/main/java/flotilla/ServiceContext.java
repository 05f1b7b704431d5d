package flotilla;

import java.lang.System.Logger.Level;
import java.util.List;

/** An instance of a service. Any thread may use it until the instance ends. */
public final class ServiceContext {
    private final Work work;
    private final Json facts;

    ServiceContext(Work work, Json facts) {
        this.work = work;
        this.facts = facts;
    }

    /** Returns the instance's number. */
    public long number() {
        return facts.get("number").asLong();
    }

    /** Returns the ID of this node. */
    public long node() {
        return facts.get("node").asLong();
    }

    /** Returns the host at which other nodes reach this one. */
    public String host() {
        return facts.get("host").asText();
    }

    /** Returns whether the instance must stop. */
    public boolean isStopping() {
        return work.isAborted;
    }

    /** Reports that the instance is ready, without an address. */
    public void ready() {
        ready("");
    }

    /** Reports that the instance is ready at an address. */
    public void ready(String address) {
        work.call(new Frame(Wire.SERVICE_READY, address));
    }

    /** Returns the ready instances of a service. */
    public List<Endpoint> endpoints(String service) {
        return Endpoint.list(Json.wrap(work.call(new Frame(Wire.ENDPOINTS, service))));
    }

    /** Reports the outcome of a request, by which a rollout judges a new version. */
    public void report(boolean succeeded) {
        note(new Frame(Wire.REPORT).options("succeeded", succeeded));
    }

    /** Reports the instance's load. */
    public void reportLoad(double load) {
        Check.that(Double.isFinite(load), "a load must be finite, got " + load);
        note(new Frame(Wire.REPORT).options("load", load));
    }

    /** Writes a line to the log that the fleet keeps for the service. */
    public void log(Level level, String message) {
        note(new Frame(Wire.SERVICE_LOG).options("level", level).text(message));
    }

    private void note(Frame frame) {
        Fiber.checkStack();
        work.host.link.send(frame.scope(work.frame.call));
    }
}
