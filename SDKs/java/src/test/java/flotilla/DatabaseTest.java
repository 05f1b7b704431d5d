package flotilla;

import static flotilla.Fixtures.assertContains;
import static flotilla.Fixtures.get;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Proxy;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.IntStream;
import javax.sql.DataSource;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Steps with SQL, on PostgreSQL. Tests/Transfers kills real processes. */
class DatabaseTest {
    private static final String ADD = "UPDATE accounts SET cents = cents + 1 RETURNING cents";
    private static final String CENTS = "SELECT cents FROM accounts";
    private static final StepOptions ONCE = StepOptions.defaults();

    @TempDir
    static Path folder;
    private static String url;

    private final AtomicInteger refusals = new AtomicInteger();
    private final AtomicReference<Database.SqlAction> nextCommit = new AtomicReference<>();
    private final Database bank = Database.of(proxy(DataSource.class, (self, method, none) -> connect())).maxPayload(100);

    @BeforeAll
    static void startPostgres() throws Exception {
        postgres("initdb", "--username=bank", "--auth=trust", "--no-sync");
        int port;
        try (var probe = new ServerSocket(0, 1, InetAddress.getLoopbackAddress())) {
            port = probe.getLocalPort();
        }
        postgres("pg_ctl", "start", "--log=log", "--options=-F -k '' -h 127.0.0.1 -p " + port);
        url = "jdbc:postgresql://127.0.0.1:" + port + "/postgres?user=bank";
    }

    @AfterAll
    static void stopPostgres() throws Exception {
        postgres("pg_ctl", "stop", "--mode=immediate");
    }

    private static void postgres(String program, String... arguments) throws Exception {
        List<String> command = new ArrayList<>();
        // It refuses to run as root.
        if (System.getProperty("user.name").equals("root")) {
            Files.setOwner(folder, folder.getFileSystem().getUserPrincipalLookupService().lookupPrincipalByName("nobody"));
            command.addAll(List.of("setpriv", "--reuid=nobody"));
        }
        try (var versions = Files.list(Path.of("/usr/lib/postgresql"))) {
            command.addAll(List.of(versions.max(Path::compareTo).orElseThrow() + "/bin/" + program, "--pgdata=data"));
        }
        command.addAll(List.of(arguments));
        Process process = new ProcessBuilder(command).directory(folder.toFile()).redirectErrorStream(true).start();
        String output = new String(process.getInputStream().readAllBytes());
        assertEquals(0, process.waitFor(), output);
    }

    @BeforeEach
    void openAccount() throws SQLException {
        sql("DROP TABLE IF EXISTS accounts, flotilla_steps; CREATE TABLE accounts AS SELECT 'ann' AS id, 0 AS cents");
    }

    private static <T> T proxy(Class<T> type, InvocationHandler handler) {
        return type.cast(Proxy.newProxyInstance(DatabaseTest.class.getClassLoader(), new Class<?>[] {type}, handler));
    }

    private Connection connect() throws SQLException {
        if (refusals.getAndDecrement() > 0) throw new SQLException("refused");
        Connection real = DriverManager.getConnection(url);
        real.setTransactionIsolation(Connection.TRANSACTION_SERIALIZABLE);
        return proxy(Connection.class, (self, method, arguments) -> {
            try {
                if (!method.getName().equals("commit") || nextCommit.get() == null) return method.invoke(real, arguments);
            } catch (InvocationTargetException e) {
                throw e.getCause();
            }
            nextCommit.getAndSet(null).run(real, null);
            return null;
        });
    }

    private static int sql(String text) throws SQLException {
        try (Connection connection = DriverManager.getConnection(url)) {
            return sql(connection, text);
        }
    }

    private static int sql(Connection connection, String text) throws SQLException {
        try (var statement = connection.createStatement()) {
            return statement.execute(text) && statement.getResultSet().next() ? statement.getResultSet().getInt(1) : 0;
        }
    }

    /** Runs a step that adds a cent and then calls more code. Returns its result or its error. */
    private String pay(StepOptions options, Object result, Database.SqlAction rest) {
        var workflow = Fixtures.workflow("pay", w -> bank.step(w, "pay", Object.class, options, (connection, step) -> {
            sql(connection, ADD);
            rest.run(connection, step);
            return result;
        }));
        try (Node node = Fixtures.node(workflow).open()) {
            return Fixtures.result(node, workflow);
        } catch (FlotillaException e) {
            return e.getMessage();
        }
    }

    /** Does what a timeout does, at a chosen point of the code. */
    private static void timeOut(StepContext step) {
        List.copyOf(step.execution.host.works.values()).forEach(work -> work.abort(true));
    }

    @Test
    void aStepThatIsRetriedWaitsForItsDatabaseAndReturnsTheStoredResult() throws SQLException {
        String account = "ann";
        int cents = 5;
        var workflow = Fixtures.workflow("order", w -> {
            return bank.step(w, "debit", Boolean.class, (connection, step) -> {
                try (var update = connection.prepareStatement("UPDATE accounts SET cents = cents - ? WHERE id = ?")) {
                    update.setInt(1, cents);
                    update.setString(2, account);
                    return update.executeUpdate() == 1;
                }
            });
        });
        try (Simulation simulation = Simulation.builder().add(workflow).open()) {
            simulation.failStep("debit", "order", 1, true, new IllegalStateException());
            Run<String> run = Fixtures.start(simulation, workflow);
            Fixtures.failure(ErrorCode.FAILED, run.result());
            refusals.set(3);
            get(run.retry());
            assertEquals("true", get(run.result()));
        }
        assertEquals(-5, sql(CENTS));
    }

    @Test
    void theStartOfAStepIsRecordedBeforeItsTransaction() {
        var run = new CompletableFuture<Run<String>>();
        var history = new CompletableFuture<String>();
        var workflow = Fixtures.workflow("order", w -> {
            bank.step(w, "pay", (connection, step) -> history.complete(get(get(run).history()).toString()));
            return "paid";
        });
        try (Node node = Fixtures.node(workflow).open()) {
            run.complete(Fixtures.start(node, workflow));
            assertEquals("paid", get(get(run).result()));
            assertContains("startedCalls", get(history));
        }
    }

    @Test
    void optionsThatCouldFailACommittedStepAreRefused() throws SQLException {
        Database.SqlAction add = (connection, step) -> sql(connection, ADD);
        for (var options : List.of(ONCE.atMostOnce(), ONCE.retry(Retry.forever().totalTimeout(Duration.ofHours(1))),
                ONCE.retry(Retry.forever().cancelWithRun()))) {
            var workflow = Fixtures.workflow("order", w -> w.compensating(saga -> {
                assertThrows(FlotillaException.class, () -> bank.step(w, "pay", options, add));
                assertThrows(FlotillaException.class, () -> bank.step(w, "pay", Integer.class, options, (c, step) -> 1));
                return assertThrows(FlotillaException.class, () -> bank.undo(saga, "refund", options, add)).getMessage();
            }));
            try (Simulation simulation = Simulation.builder().add(workflow).open()) {
                assertContains("could commit and still fail", get(Fixtures.start(simulation, workflow).result()));
            }
        }
        assertEquals(0, sql(CENTS));
    }

    @Test
    void anUndoStepCommitsOnce() throws SQLException {
        var workflow = Fixtures.workflow("order", w -> w.compensating(saga -> {
            bank.undo(saga, "refund", (connection, step) -> sql(connection, ADD));
            bank.step(w, "ship", (connection, step) -> sql(connection, ADD + " / 0"));
            return null;
        }));
        try (Simulation simulation = Simulation.builder().add(workflow).open()) {
            simulation.failStep("refund", "order", 1, true, new IllegalStateException());
            Fixtures.failure(ErrorCode.FAILED, Fixtures.start(simulation, workflow).result());
        }
        assertEquals(1, sql(CENTS));
    }

    @Test
    void concurrentStepsCreateTheTableAndNeedNoPolicyForConflicts() {
        var workflow = Fixtures.workflow("pay", w -> bank.step(w, "pay", Integer.class, (c, step) -> sql(c, ADD)));
        try (Node node = Fixtures.node(workflow).open()) {
            var runs = IntStream.range(0, 4).mapToObj(n -> node.start(workflow, "run-" + n, null)).toList();
            assertEquals(List.of("1", "2", "3", "4"), runs.stream().map(run -> get(get(run).result())).sorted().toList());
        }
    }

    @Test
    void aStepThatCannotBeRecordedRollsBack() throws SQLException {
        assertContains("must not commit", pay(ONCE, "", (c, step) -> c.commit()));
        assertContains("must not commit", pay(ONCE, "", (c, step) -> c.setAutoCommit(true)));
        assertContains("must not commit", pay(ONCE, "", (c, step) -> sql(c, "ROLLBACK")));
        assertContains("is aborted", pay(ONCE, "", (c, step) -> Fixtures.caught(() -> sql(c, "SELECT 1 / 0"))));
        assertContains("the limit is 100", pay(ONCE, "x".repeat(99), (c, step) -> {}));
        assertContains("nencodable", pay(ONCE, new Object(), (c, step) -> {}));
        assertEquals(0, sql(CENTS));
    }

    @Test
    void aStepThatHasSentItsOwnCommitAndFailedIsNotRepeated() throws SQLException {
        assertContains("committed without a result",
                pay(ONCE.retry(Retry.forever()), "", (c, step) -> sql(c, "COMMIT; SELECT 1 / 0")));
        assertEquals(1, sql(CENTS));
    }

    @Test
    void aCommitWithoutAnAnswerIsSettledWhenTheDatabaseIsBack() throws SQLException {
        for (boolean arrives : List.of(false, true)) {
            assertContains(arrives ? "paid" : "lost", pay(ONCE, "paid", (c, step) -> nextCommit.set((real, none) -> {
                if (arrives) real.commit();
                real.close();
                refusals.set(3);
                throw new SQLException("lost");
            })));
            assertEquals(arrives ? 1 : 0, sql(CENTS));
        }
    }

    @Test
    void anAbandonedAttemptRollsBack() throws SQLException {
        assertEquals("paid", pay(ONCE.retry(Retry.attempts(2)), "paid", (c, step) -> {
            if (step.attempt() > 1) return;
            sql(c, ADD);
            timeOut(step);
        }));
        assertEquals(1, sql(CENTS));
    }

    @Test
    void aTimeoutCancelsAStatementThatWaitsForALock() throws SQLException {
        try (Connection holder = DriverManager.getConnection(url)) {
            sql(holder, "SELECT 1 FROM pg_advisory_lock(1)");
            var state = new CompletableFuture<String>();
            assertEquals("paid", pay(ONCE.retry(Retry.attempts(2)), "paid", (c, step) -> {
                if (step.attempt() > 1) return;
                sql(c, "SET LOCAL lock_timeout = '10s'");
                timeOut(step);
                try (var statement = c.prepareStatement("SELECT pg_advisory_lock(1)")) {
                    statement.execute();
                } catch (SQLException e) {
                    state.complete(e.getSQLState());
                }
            }));
            assertEquals("57014", get(state));
        }
        assertEquals(1, sql(CENTS));
    }

    @Test
    void aTimeoutDuringTheCommitWaitsForTheResult() {
        assertEquals("paid", pay(ONCE, "paid", (c, step) -> nextCommit.set((real, none) -> {
            timeOut(step);
            real.commit();
        })));
    }

    @Test
    void aRepetitionThatIsRefusedOrTimesOutInAnInterceptorSucceedsExactlyIfItHasCommitted() throws SQLException {
        var workflow = Fixtures.workflow("order", w -> bank.step(w, "pay", Integer.class, (c, step) -> sql(c, ADD)));
        for (String mode : List.of("refused", "late", "uncommitted")) {
            openAccount();
            boolean hasCommitted = !mode.equals("uncommitted");
            var isDown = new AtomicReference<>(false);
            Interceptor hook = call -> {
                if (call.kind() != InterceptedCall.Kind.STEP || !isDown.get()) return null;
                if (mode.equals("late")) List.copyOf(call.execution.host.works.values()).forEach(work -> work.abort(true));
                throw new IllegalStateException("down");
            };
            try (Simulation simulation = Simulation.builder().interceptors(hook).add(workflow).open()) {
                simulation.failStep("pay", "order", 1, hasCommitted, new IllegalStateException());
                Run<String> run = Fixtures.start(simulation, workflow);
                Fixtures.failure(ErrorCode.FAILED, run.result());
                isDown.set(true);
                get(run.retry());
                assertEquals(hasCommitted ? "1" : "FAILED", Fixtures.caught(() -> get(run.result())), mode);
            }
            assertEquals(hasCommitted ? 1 : 0, sql(CENTS));
        }
    }

    @Test
    void anErrorOfTheDriverDoesNotFailACommittedStep() {
        assertEquals("paid", pay(ONCE, "paid", (c, step) -> nextCommit.set((real, none) -> {
            real.commit();
            throw new NoClassDefFoundError();
        })));
    }
}
