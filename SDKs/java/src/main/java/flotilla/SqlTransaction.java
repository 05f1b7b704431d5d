package flotilla;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Set;

/** A transaction with the statements on the table flotilla_steps. Closing it rolls back what has not committed. */
final class SqlTransaction implements AutoCloseable {
    static final String ENDED_BY_STEP =
            "the code of a SQL step must not commit or roll back; return to commit, and throw to roll back";

    record Row(long token, byte[] result) {}

    private final Connection connection;
    private final String product;
    private final boolean didAutoCommit;
    private final SqlCanceller canceller = new SqlCanceller();

    SqlTransaction(Connection connection) throws SQLException {
        this.connection = connection;
        product = connection.getMetaData().getDatabaseProductName();
        if (!Set.of("PostgreSQL", "MySQL", "MariaDB", "SQLite").contains(product)) {
            throw new FlotillaException(
                    ErrorCode.INVALID_CONFIGURATION, "SQL steps support PostgreSQL, MySQL and SQLite, not " + product);
        }
        didAutoCommit = connection.getAutoCommit();
        connection.setAutoCommit(false);
    }

    void cancelOnAbort(Work work) {
        // SQLite's interrupt ends the transaction, so later statements would commit one by one.
        if (!product.equals("SQLite")) work.aborted.thenRun(() -> work.host.callBack(canceller::cancelUntilStopped));
    }

    void commit() throws SQLException {
        canceller.stop();
        connection.commit();
    }

    void createTable() throws SQLException {
        boolean isPostgres = product.equals("PostgreSQL");
        try (Statement create = canceller.watch(connection.createStatement())) {
            create.execute("CREATE TABLE IF NOT EXISTS flotilla_steps (step_key VARCHAR(64) PRIMARY KEY, "
                    + "fencing_token BIGINT NOT NULL, result " + (isPostgres ? "BYTEA" : "LONGBLOB") + ", created_at "
                    + (isPostgres ? "TIMESTAMPTZ" : "DATETIME") + " NOT NULL DEFAULT CURRENT_TIMESTAMP)");
        }
    }

    /** Locks a step's row, and so waits for any other attempt. The claim becomes its result if it has none. */
    Row lock(String key, long token, byte[] claim) throws SQLException {
        String upsert = switch (product) {
            case "PostgreSQL" -> "ON CONFLICT (step_key) DO UPDATE SET fencing_token = GREATEST";
            case "SQLite" -> "ON CONFLICT (step_key) DO UPDATE SET fencing_token = MAX";
            default -> "ON DUPLICATE KEY UPDATE fencing_token = GREATEST";
        };
        update("INSERT INTO flotilla_steps (step_key, fencing_token, result) VALUES (?, ?, ?) " + upsert
                + "(flotilla_steps.fencing_token, ?), result = COALESCE(flotilla_steps.result, ?)",
                key, token, claim, token, claim);
        try (PreparedStatement read =
                connection.prepareStatement("SELECT fencing_token, result FROM flotilla_steps WHERE step_key = ?")) {
            read.setString(1, key);
            try (ResultSet rows = read.executeQuery()) {
                rows.next();
                return new Row(rows.getLong(1), rows.getBytes(2));
            }
        }
    }

    void store(String key, byte[] claim, byte[] result) throws SQLException {
        if (update("UPDATE flotilla_steps SET result = ? WHERE step_key = ? AND result = ?", result, key, claim) != 1) {
            throw new FlotillaException(ErrorCode.WRONG_STATE, ENDED_BY_STEP);
        }
    }

    private int update(String sql, Object... values) throws SQLException {
        try (PreparedStatement statement = canceller.watch(connection.prepareStatement(sql))) {
            for (int i = 0; i < values.length; i++) statement.setObject(i + 1, values[i]);
            return statement.executeUpdate();
        }
    }

    /** Returns the connection for the user's code, which cannot end the transaction through it. */
    Connection guarded() {
        InvocationHandler guard = (proxy, method, arguments) -> {
            String name = method.getName();
            if (name.equals("close")) return null;
            if (name.equals("equals")) return proxy == arguments[0];
            if (name.equals("commit") || name.equals("rollback") && arguments == null
                    || name.equals("setAutoCommit") && (Boolean) arguments[0]) {
                throw new FlotillaException(ErrorCode.WRONG_STATE, ENDED_BY_STEP);
            }
            try {
                Object result = method.invoke(connection, arguments);
                return result instanceof Statement statement ? canceller.watch(statement) : result;
            } catch (InvocationTargetException e) {
                throw e.getCause();
            }
        };
        return (Connection) Proxy.newProxyInstance(getClass().getClassLoader(), new Class<?>[] {Connection.class}, guard);
    }

    @Override
    public void close() throws SQLException {
        canceller.stop();
        // Turning autocommit on would commit, so it must not follow a failed rollback.
        connection.rollback();
        connection.setAutoCommit(didAutoCommit);
    }
}
