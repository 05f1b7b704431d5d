package flotilla;

import java.util.List;
import java.util.Optional;
import java.util.stream.IntStream;

/**
 * The results of the branches of a map.
 *
 * @param <T> the type of a branch's result
 */
public final class BranchResults<T> {
    /** Why the map ended. */
    public enum End {
        /** All branches have ended. */
        COMPLETED,
        /** The requested number of branches succeeded, and the others were cancelled. */
        ENOUGH_SUCCEEDED,
        /** More branches failed than are tolerated, and the others were cancelled. */
        TOO_MANY_FAILED
    }

    /** Null for a branch that had not ended. */
    private final List<Outcome<T>> outcomes;
    private final End end;

    BranchResults(List<Outcome<T>> outcomes, End end) {
        this.outcomes = outcomes;
        this.end = end;
    }

    /** Returns why the map ended. */
    public End end() {
        return end;
    }

    /** Returns the results of the branches that succeeded, in the order of their items. */
    public List<T> values() {
        return IntStream.range(0, outcomes.size()).filter(this::hasSucceeded)
                .mapToObj(index -> outcomes.get(index).value()).toList();
    }

    /** Returns the exceptions of the branches that failed, in the order of their items. */
    public List<Throwable> errors() {
        return IntStream.range(0, outcomes.size()).mapToObj(this::error).flatMap(Optional::stream).toList();
    }

    /** Returns whether the branch of an item has succeeded. */
    public boolean hasSucceeded(int index) {
        return outcomes.get(index) != null && outcomes.get(index).error() == null;
    }

    /** Returns the result of an item's branch, if it has one that is not null. */
    public Optional<T> value(int index) {
        return Optional.ofNullable(outcomes.get(index)).map(Outcome::value);
    }

    /** Returns the exception of an item's branch, if it has failed. */
    public Optional<Throwable> error(int index) {
        return Optional.ofNullable(outcomes.get(index)).map(Outcome::error);
    }

    /** Returns {@link #values}, or throws the first exception if too many branches failed. */
    public List<T> get() {
        if (end != End.TOO_MANY_FAILED) return values();
        Check.that(!errors().isEmpty(), "'until' asks for more successes than the " + outcomes.size() + " branches");
        throw Errors.rethrow(errors().get(0));
    }
}
