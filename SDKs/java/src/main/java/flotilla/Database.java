package flotilla;

import java.sql.Connection;
import java.util.Objects;
import javax.sql.DataSource;

/**
 * A PostgreSQL, MySQL or SQLite database for steps whose writes and result commit together. A step that runs again
 * returns its result from the table {@code flotilla_steps}, which is created if it is missing. Instances are immutable.
 *
 * <p>The code of a step returns to commit, and throws to roll back. It is repeated after a serialization failure or a
 * deadlock. {@link StepOptions#atMostOnce}, {@link Retry#totalTimeout} and {@link Retry#cancelWithRun} are refused.
 */
public final class Database {
    /**
     * The code of a transaction that has a result.
     *
     * @param <T> the type of its result
     */
    @FunctionalInterface
    public interface SqlFunction<T> {
        /** Runs inside the transaction. */
        T run(Connection connection, StepContext step) throws Exception;
    }

    /** The code of a transaction without a result. */
    @FunctionalInterface
    public interface SqlAction {
        /** Runs inside the transaction. */
        void run(Connection connection, StepContext step) throws Exception;
    }

    final DataSource source;
    final int maxPayload;

    private Database(DataSource source, int maxPayload) {
        this.source = source;
        this.maxPayload = maxPayload;
    }

    /** Returns a database whose transactions have the isolation level of the source's connections. */
    public static Database of(DataSource source) {
        return new Database(Objects.requireNonNull(source, "source"), 4 << 20);
    }

    /** Sets the size of the largest result. It must not exceed the nodes' {@code max-payload} (default: 4 MiB). */
    public Database maxPayload(int bytes) {
        return new Database(source, bytes);
    }

    /** Runs a transaction as a step, and returns its result. */
    public <T> T step(WorkflowContext w, String name, Class<T> type, SqlFunction<? extends T> code) {
        return step(w, name, type, StepOptions.defaults(), code);
    }

    /** Runs a transaction as a step with options. */
    public <T> T step(WorkflowContext w, String name, Class<T> type, StepOptions options, SqlFunction<? extends T> code) {
        return step(w, name, TypeRef.of(type), options, code);
    }

    /** Runs a transaction as a step whose result has a generic type. */
    public <T> T step(
            WorkflowContext w, String name, TypeRef<T> type, StepOptions options, SqlFunction<? extends T> code) {
        Objects.requireNonNull(code, "code");
        return w.step(name, type, checked(options), step -> new SqlAttempt<>(this, step, name, type, code).run());
    }

    /** Runs a transaction as a step without a result. */
    public void step(WorkflowContext w, String name, SqlAction code) {
        step(w, name, StepOptions.defaults(), code);
    }

    /** Runs a transaction as a step with options and without a result. */
    public void step(WorkflowContext w, String name, StepOptions options, SqlAction code) {
        w.step(name, checked(options), action(name, code));
    }

    /** Registers a transaction as an undo step. */
    public void undo(Compensation saga, String name, SqlAction code) {
        undo(saga, name, StepOptions.defaults(), code);
    }

    /** Registers a transaction as an undo step with options. */
    public void undo(Compensation saga, String name, StepOptions options, SqlAction code) {
        saga.undo(name, checked(options), action(name, code));
    }

    /** Refuses options that can prevent the attempt that finds the commit of a lost node. */
    private StepOptions checked(StepOptions options) {
        Check.that(!options.isAtMostOnce, "a SQL step cannot take atMostOnce, because it could commit and still fail; "
                + "it commits only once without that option");
        Check.that(options.retry == null || options.retry.json.get("totalTimeout").isNull(),
                "a SQL step cannot take totalTimeout, because it could commit and still fail; use attempts and attemptTimeout");
        Check.that(options.retry == null || !options.retry.json.get("cancelWithRun").isTrue(),
                "a SQL step cannot take cancelWithRun, because it could commit and still fail; use attemptTimeout");
        return options.transactional(this);
    }

    private StepAction action(String name, SqlAction code) {
        Objects.requireNonNull(code, "code");
        SqlFunction<Void> function = (connection, step) -> {
            code.run(connection, step);
            return null;
        };
        return step -> new SqlAttempt<>(this, step, name, TypeRef.VOID, function).run();
    }
}
