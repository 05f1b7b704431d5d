package flotilla;

import java.time.Duration;
import java.time.ZoneId;

/** When a schedule starts runs. Instances are immutable. */
public final class Schedule {
    final Json json;

    private Schedule(Json json) {
        this.json = json;
    }

    /** Returns a schedule from a cron expression, in UTC unless you set a time zone. */
    public static Schedule cron(String expression) {
        return new Schedule(Json.object("cron", expression));
    }

    /** Sets the time zone of the cron expression. */
    public Schedule timeZone(ZoneId zone) {
        return new Schedule(json.with("timeZone", zone.getId()));
    }

    /** Sets what happens if the previous run is still open. */
    public Schedule overlap(Overlap overlap) {
        return new Schedule(json.with("overlap", overlap));
    }

    /** Sets how late a missed start may still be made. */
    public Schedule catchUp(Duration window) {
        return new Schedule(json.with("catchUpSeconds", window.toSeconds()));
    }

    /** Delays each start by a random time of up to this length. */
    public Schedule jitter(Duration jitter) {
        return new Schedule(json.with("jitterSeconds", jitter.toSeconds()));
    }

    /** Sets the attributes, queue and timeout of the runs. */
    public Schedule start(StartOptions options) {
        Check.that(Headers.of(options.json).isEmpty(), "the runs of a schedule cannot have headers; use their input");
        return new Schedule(json.with("options", options.json.members().get("options"))
                .with("attributes", options.json.members().get("attributes")));
    }

    /** Returns a schedule with an interval of whole seconds. */
    public static Schedule every(Duration interval) {
        Check.that(interval.getNano() == 0, "a schedule's interval must be whole seconds, got " + interval);
        return new Schedule(Json.object("everySeconds", interval.toSeconds()));
    }

    /** What happens when a start is due and the previous run is still open. */
    public enum Overlap {
        /** The start is left out. */
        SKIP,
        /** The start waits for the previous run. */
        QUEUE,
        /** The previous run is cancelled. */
        CANCEL,
        /** Both run. */
        ALLOW
    }
}
