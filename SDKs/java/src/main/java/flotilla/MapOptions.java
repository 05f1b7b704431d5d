package flotilla;

/** The limits of a map. By default all branches run at once, and one failure ends it. Instances are immutable. */
public final class MapOptions {
    final Json json;

    private MapOptions(Json json) {
        this.json = json;
    }

    /** Returns the default options. */
    public static MapOptions defaults() {
        return new MapOptions(Json.EMPTY);
    }

    /** Sets the map's name in the history. Concurrent maps need different names. */
    public MapOptions name(String name) {
        return new MapOptions(json.with("name", name));
    }

    /** Limits the branches that run at once. */
    public MapOptions concurrency(int branches) {
        return new MapOptions(json.with("concurrency", branches));
    }

    /** Sets how many branches may fail before the others are cancelled. */
    public MapOptions tolerates(int failures) {
        return new MapOptions(json.with("tolerates", failures));
    }

    /** Cancels the other branches after this many have succeeded. */
    public MapOptions until(int successes) {
        return new MapOptions(json.with("until", successes));
    }
}
