import flotilla.Database;
import flotilla.Node;
import flotilla.Workflow;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Proxy;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.DriverManager;
import java.util.List;
import javax.sql.DataSource;

/** The Java program. ../main.py has its contract. */
public final class Bank {
    record Order(String id, int source, int target, int cents) {}

    private static final String PID = String.valueOf(ProcessHandle.current().pid());
    private static final Database PLAIN = database(Connection.TRANSACTION_READ_COMMITTED);
    private static final Database SERIALIZABLE = database(Connection.TRANSACTION_SERIALIZABLE);

    private static final Workflow<Order, long[]> TRANSFER =
            Workflow.of("transfer", 1, Order.class, long[].class, (order, w) -> w.compensating(saga -> {
                long first = SERIALIZABLE.step(w, "debit", Long.class, book(order.id, order.source, -order.cents));
                PLAIN.undo(saga, "refund", book(order.id, order.source, order.cents)::run);
                return new long[] {first, PLAIN.step(w, "credit", Long.class, book(order.id, order.target, order.cents))};
            }));

    private Bank() {}

    private static Database.SqlFunction<Long> book(String transfer, int account, int cents) {
        return (connection, step) -> {
            try (var update = connection.prepareStatement("UPDATE accounts SET cents = cents + ? WHERE id = ?");
                    var insert = connection.prepareStatement("INSERT INTO entries VALUES (DEFAULT, ?, ?, ?, ?) RETURNING id")) {
                update.setInt(1, cents);
                update.setInt(2, account);
                update.execute();
                insert.setString(1, transfer);
                insert.setInt(2, account);
                insert.setInt(3, cents);
                insert.setLong(4, step.fencingToken());
                var rows = insert.executeQuery();
                rows.next();
                return rows.getLong(1);
            }
        };
    }

    private static Database database(int isolation) {
        return Database.of(proxy(DataSource.class, (source, getConnection, none) -> {
            Connection connection = DriverManager.getConnection("jdbc:" + System.getenv("DATABASE"));
            connection.setTransactionIsolation(isolation);
            return proxy(Connection.class, (self, method, arguments) -> {
                try {
                    Object result = method.invoke(connection, arguments);
                    if (method.getName().equals("commit") && Files.exists(Path.of(System.getenv("CRASHES"), PID))) {
                        new ProcessBuilder("sh", "-c", "kill -9 " + PID).start().waitFor();
                    }
                    return result;
                } catch (InvocationTargetException e) {
                    throw e.getCause();
                }
            });
        }));
    }

    private static <T> T proxy(Class<T> type, InvocationHandler handler) {
        return type.cast(Proxy.newProxyInstance(Bank.class.getClassLoader(), new Class<?>[] {type}, handler));
    }

    /** Runs a node until it is killed. */
    public static void main(String[] words) {
        Node.Builder builder = Node.builder().add(TRANSFER);
        for (String word : List.of(words).subList(2, words.length)) {
            String[] parts = word.substring(2).split("=", 2);
            builder.set(parts[0], parts.length == 2 ? parts[1] : true);
        }
        builder.open().whenClosed().join();
    }
}
