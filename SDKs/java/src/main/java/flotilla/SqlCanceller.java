package flotilla;

import java.sql.SQLException;
import java.sql.Statement;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.locks.LockSupport;
import java.util.concurrent.locks.ReentrantLock;

/** Cancels the statements of one transaction, because JDBC drivers ignore interrupts. */
final class SqlCanceller {
    /** A driver ignores a request that precedes the execution. */
    private static final long REPEAT_NANOS = 100_000_000;

    private final Queue<Statement> statements = new ConcurrentLinkedQueue<>();
    private final ReentrantLock lock = new ReentrantLock();
    private boolean isStopped;
    private int untilPruning;

    <S extends Statement> S watch(S statement) throws SQLException {
        if (--untilPruning < 0) {
            for (var each = statements.iterator(); each.hasNext(); ) {
                if (each.next().isClosed()) each.remove();
            }
            untilPruning = statements.size();
        }
        statements.add(statement);
        return statement;
    }

    void cancelUntilStopped() {
        while (true) {
            lock.lock();
            try {
                if (isStopped) return;
                statements.forEach(this::cancel);
            } finally {
                lock.unlock();
            }
            LockSupport.parkNanos(REPEAT_NANOS);
        }
    }

    private void cancel(Statement statement) {
        try {
            statement.cancel();
        } catch (SQLException | RuntimeException e) {
            // A closed statement may refuse. Asking isClosed could wait for the running one.
        }
    }

    /** Waits for a request in flight, which could hit the commit or the connection's next user. */
    void stop() {
        lock.lock();
        isStopped = true;
        lock.unlock();
        statements.clear();
    }
}
