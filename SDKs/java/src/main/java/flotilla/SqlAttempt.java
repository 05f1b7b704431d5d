package flotilla;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.Arrays;
import java.util.HexFormat;
import java.util.UUID;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.locks.LockSupport;

/** An attempt of a step of a {@link Database}. Python's _sql_steps.py and Go's sql.go follow the same protocol. */
final class SqlAttempt<T> {
    private static final int CONFLICTS_MAX = 100;
    /** A claim stands in for the result until the commit. No JSON begins like this. */
    private static final char CLAIM = '?';

    private final Database database;
    private final StepContext step;
    private final String name;
    private final TypeRef<T> type;
    private final Database.SqlFunction<? extends T> code;
    private final String key;
    private T value;
    private byte[] json;
    private boolean isInDoubt;

    SqlAttempt(Database database, StepContext step, String name, TypeRef<T> type, Database.SqlFunction<? extends T> code)
            throws NoSuchAlgorithmException {
        this.database = database;
        this.step = step;
        this.name = name;
        this.type = type;
        this.code = code;
        key = HexFormat.of().formatHex(MessageDigest.getInstance("SHA-256").digest(step.idempotencyKey().getBytes(UTF_8)));
    }

    T run() throws Exception {
        byte[] stored = step.mayBeDuplicate() ? settle() : null;
        for (int conflicts = 1; stored == null; conflicts++) {
            setInDoubt(false);
            if (step.isAborted()) throw new Errors.BranchCancelled();
            try {
                stored = transact((CLAIM + UUID.randomUUID().toString()).getBytes(UTF_8));
            } catch (Throwable e) {
                if (isInDoubt && (stored = settle()) != null) break;
                if (step.isAborted() && Errors.chain(e).stream().anyMatch(SQLException.class::isInstance)) {
                    throw new Errors.BranchCancelled();
                }
                if (conflicts == CONFLICTS_MAX || !isConflict(e)) throw e;
                backOff(conflicts);
            }
        }
        return Arrays.equals(checked(stored), json) ? value : step.decode(stored, type, "progress", "");
    }

    /** Returns what an earlier attempt has committed, or null. It runs no code. */
    byte[] earlierResult() throws Exception {
        return checked(settle());
    }

    private static byte[] checked(byte[] stored) {
        if (stored != null && stored[0] == CLAIM) {
            throw new Values.Unencodable(ErrorCode.OUTCOME_UNKNOWN,
                    "an earlier attempt has committed without a result: " + SqlTransaction.ENDED_BY_STEP, null);
        }
        return stored;
    }

    private void setInDoubt(boolean isSo) {
        isInDoubt = isSo;
        step.work.isSettling = isSo;
    }

    /** Waits until the database tells what has committed. Earlier owners cannot commit afterwards. */
    private byte[] settle() throws Exception {
        setInDoubt(true);
        for (int failures = 0; ; failures++) {
            // A pool gives no connection to an interrupted thread.
            Thread.interrupted();
            try {
                return transact(null);
            } catch (Throwable e) {
                if (e instanceof FlotillaException || step.execution.isOver) throw e;
                if (failures % 60 == 0) Log.failure("step '" + name + "' may have committed, and waits for its database", e);
                backOff(failures);
            }
        }
    }

    /** Returns the committed result. Without a claim, it runs no code, and returns null if there is none. */
    private byte[] transact(byte[] claim) throws Exception {
        try (Connection connection = database.source.getConnection(); var transaction = new SqlTransaction(connection)) {
            if (claim != null) transaction.cancelOnAbort(step.work);
            SqlTransaction.Row row = lock(connection, transaction, claim);
            if (!Arrays.equals(row.result(), claim)) {
                setInDoubt(true);
                return row.result();
            }
            if (row.token() > step.fencingToken()) {
                throw new FlotillaException(ErrorCode.WRONG_STATE, "a later owner of the run has taken this step over");
            }
            if (claim != null) write(transaction, claim);
            transaction.commit();
            return claim == null ? null : json;
        }
    }

    private SqlTransaction.Row lock(Connection connection, SqlTransaction transaction, byte[] claim) throws SQLException {
        try {
            return transaction.lock(key, step.fencingToken(), claim);
        } catch (SQLException e) {
            if (isConflict(e) || connection.isClosed() || claim != null && step.isAborted()) throw e;
            connection.rollback();
        }
        SQLException creationError = null;
        try {
            transaction.createTable();
            connection.commit();
        } catch (SQLException e) {
            // Another process may have created it meanwhile.
            creationError = e;
            connection.rollback();
        }
        try {
            return transaction.lock(key, step.fencingToken(), claim);
        } catch (SQLException e) {
            if (creationError != null) e.addSuppressed(creationError);
            throw e;
        }
    }

    private void write(SqlTransaction transaction, byte[] claim) throws Exception {
        value = code.run(transaction.guarded(), step);
        json = step.values.ofStep(value, type, name).json();
        if (json.length > database.maxPayload) {
            throw new Values.Unencodable(ErrorCode.RESULT_TOO_LARGE,
                    "the result takes " + json.length + " bytes, the limit is " + database.maxPayload, null);
        }
        transaction.store(key, claim, json);
        // Work.abort uses the two flags in the other order, so an abandoned attempt never commits.
        setInDoubt(true);
        if (step.isAborted()) {
            setInDoubt(false);
            throw new Errors.BranchCancelled();
        }
    }

    private static void backOff(int failures) {
        LockSupport.parkNanos(ThreadLocalRandom.current().nextLong(2_000_000L << Math.min(failures, 9)));
    }

    /** Returns whether the database asks for the transaction to be repeated. */
    private static boolean isConflict(Throwable error) {
        return Errors.chain(error).stream().anyMatch(link -> link instanceof SQLException e
                && ("40001".equals(e.getSQLState()) || "40P01".equals(e.getSQLState())
                        || String.valueOf(e.getMessage()).startsWith("[SQLITE_BUSY")));
    }
}
