package flotilla;

import java.time.Duration;

/** Where and how a worker runs a task. Instances are immutable. */
public final class TaskOptions {
    final Json json;

    private TaskOptions(Json json) {
        this.json = json;
    }

    /** Returns the default options. */
    public static TaskOptions defaults() {
        return new TaskOptions(Json.EMPTY);
    }

    /** Sets the task queue. The default is {@code default}. */
    public TaskOptions queue(String name) {
        return new TaskOptions(json.with("queue", name));
    }

    /** Sets the attempts and the backoff. The worker decides which errors are retryable. */
    public TaskOptions retry(Retry retry) {
        Check.that(retry.chosenDelay == null, "retryAfter cannot see the errors of a task, which runs in a worker");
        return new TaskOptions(json.with("retry", retry.json));
    }

    /** Limits the time that the task waits for a worker. */
    public TaskOptions queueTimeout(Duration timeout) {
        return new TaskOptions(json.with("timeouts", json.get("timeouts").with("queue", timeout)));
    }

    /** Limits the time of one attempt. */
    public TaskOptions runTimeout(Duration timeout) {
        return new TaskOptions(json.with("timeouts", json.get("timeouts").with("run", timeout)));
    }

    /** Limits the time between the worker's heartbeats. */
    public TaskOptions heartbeatTimeout(Duration timeout) {
        return new TaskOptions(json.with("timeouts", json.get("timeouts").with("heartbeat", timeout)));
    }

    /** Requires a worker that has a label. */
    public TaskOptions label(String name, String value) {
        return new TaskOptions(json.with("labels", json.get("labels").with(name, value)));
    }

    /** Reserves an amount of a worker's resource. */
    public TaskOptions resource(String name, long amount) {
        return new TaskOptions(json.with("resources", json.get("resources").with(name, amount)));
    }

    /** Sets the priority in the queue. */
    public TaskOptions priority(int priority) {
        return new TaskOptions(json.with("priority", priority));
    }

    /** Sets the tenant. Tenants share a queue fairly. */
    public TaskOptions tenant(String tenant) {
        return new TaskOptions(json.with("tenant", tenant));
    }

    /** Sets the task's name in the history. */
    public TaskOptions step(String name) {
        return new TaskOptions(json.with("step", name));
    }
}
