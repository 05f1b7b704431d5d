package flotilla;

import static flotilla.Fixtures.DAY;
import static flotilla.Fixtures.MOMENT;
import static flotilla.Fixtures.WORD;
import static flotilla.Fixtures.assertContains;
import static flotilla.Fixtures.caught;
import static flotilla.Fixtures.eventually;
import static flotilla.Fixtures.failure;
import static flotilla.Fixtures.get;
import static flotilla.Fixtures.node;
import static flotilla.Fixtures.start;
import static flotilla.Fixtures.workflow;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.time.ZoneId;
import java.util.ArrayList;
import java.util.Iterator;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class ClientTest {
    private static final Update<Integer, Integer> HALVE = Update.of("halve", Integer.class, Integer.class);
    private static final Query<Integer, Integer> INVERT = Query.of("invert", Integer.class, Integer.class);
    private static final ObjectMethod<String, Integer> NOTE = ObjectMethod.of("note", String.class, Integer.class);
    private static final Workflow<Void, String> QUICK = workflow("quick", w -> w.step("s", String.class, s -> "ok"));
    private static final Workflow<Void, String> WAITING = workflow("waiting", w -> {
        w.answer(INVERT, n -> 100 / n);
        w.fork(() -> {
            while (true) {
                UpdateRequest<Integer, Integer> request = w.receive(HALVE);
                if (request.input() % 2 == 0) request.reply(request.input() / 2); else request.reject("odd");
            }
        });
        return w.receive(WORD);
    });
    private static final Workflow<Void, String> TOKENS = workflow("tokens", w -> {
        List<String> answers = new ArrayList<>();
        for (int i = 0; i < 2; i++) {
            Awakeable<String> awakeable = w.awakeable("answer", String.class);
            w.checkpoint("round", i);
            w.emit("tokens", awakeable.token());
            answers.add(caught(awakeable::value));
        }
        return answers;
    });
    private static final DurableObject<List<String>> NOTES = DurableObject
            .of("notes", 1, TypeRef.listOf(String.class), List.of()).on(NOTE, (state, note) -> {
                state.get().add(note);
                return state.get().size() / note.length();
            });
    private static final Service ECHO = Service.of("echo", 1, service -> {
        service.ready("echo.invalid:" + service.node());
        service.reportLoad(0.5);
        Thread.sleep(DAY.toMillis());
    });

    private static Node node;
    private static Client client;

    @BeforeAll
    static void open(@TempDir Path payloads) {
        node = node(QUICK, WAITING, TOKENS, NOTES, ECHO).http("127.0.0.1:0").set("payload-store", payloads)
                .set("jobs-allow", "127.0.0.1/32").open();
        client = RemoteClient.builder().join(node.httpAddress().orElseThrow()).open();
    }

    @AfterAll
    static void close() {
        client.close();
        node.close();
    }

    @Test
    void messagesReachARunWhateverItsIdIs() {
        for (String id : List.of("a/b?c=d&e#f %2F+é", "../up")) {
            Run<String> run = get(client.start(WAITING, id, null));
            assertEquals(4, get(run.update(HALVE, 8, "once")));
            failure(ErrorCode.CONFLICT, run.update(HALVE, 6, "once"));
            assertContains("odd", failure(ErrorCode.REJECTED, run.update(HALVE, 3)).getMessage());
            assertEquals(25, get(run.query(INVERT, 4)));
            failure(ErrorCode.REJECTED, run.query(INVERT, 0));
            failure(ErrorCode.UNKNOWN_QUERY, run.query(Query.of("other", Void.class, Void.class), null));
            get(run.signal(WORD, "end"));
            assertEquals("end", get(run.result()));
            assertEquals(id, get(run.describe()).id());
        }
        failure(ErrorCode.NOT_FOUND, client.run("nobody").result());
    }

    @Test
    void controlsChangeARunsStatus() {
        Run<String> run = get(client.start(WAITING, "controlled", null));
        assertEquals(RunStatus.PAUSED, get(run.pause("a look")).status());
        assertEquals(RunStatus.RUNNING, get(run.resume()).status());
        get(run.cancel("enough"));
        assertInstanceOf(RunCancelledException.class, failure(ErrorCode.CANCELLED, run.result()));
        get(run.delete());
        failure(ErrorCode.NOT_FOUND, run.describe());
        Run<String> original = get(client.start(QUICK, "original", null));
        get(original.result());
        assertEquals("ok", get(original.fork("s", "forked").thenCompose(Run::result)));
        failure(ErrorCode.CONFLICT, client.start(WAITING, "original", null));
        StartOptions reuse = StartOptions.defaults().reuseId(StartOptions.Reuse.ALWAYS);
        assertEquals("hi",
                get(client.signalWithStart(WAITING, "original", null, reuse, WORD, "hi").thenCompose(Run::result)));
    }

    @Test
    void aStreamDeliversTokensThatCompleteAwakeables() {
        Run<String> run = start(client, TOKENS);
        Iterator<Recorded<String>> tokens = run.stream("tokens", String.class).iterator();
        Recorded<String> first = tokens.next();
        get(client.resolve(first.value(), "yes"));
        failure(ErrorCode.ALREADY_COMPLETED, client.reject(first.value(), "no"));
        String second = tokens.next().value();
        get(client.heartbeat(second));
        get(client.reject(second, "no"));
        assertFalse(tokens.hasNext());
        assertEquals("[yes, REJECTED]", get(run.result()));
        assertEquals(1, run.stream("tokens", TypeRef.of(String.class), first.position()).count());
        assertEquals(List.of(0, 1), run.checkpoints("round", Integer.class).map(Recorded::value).toList());
    }

    @Test
    void aListHasAllPagesOfTheRunsThatMatch() {
        StartOptions tagged = StartOptions.defaults().attribute("batch", "a=b c");
        IntStream.range(0, 520).mapToObj(i -> node.start(QUICK, "listed-" + i, null, tagged).thenCompose(Run::result))
                .toList().forEach(Fixtures::get);
        RunFilter filter = RunFilter.all().attribute("batch", "a=b c").status(RunStatus.COMPLETED).type("quick")
                .idPrefix("listed-").startedFrom(Instant.EPOCH).startedBefore(Instant.MAX);
        assertEquals(520, client.list(filter).map(RunInfo::id).distinct().count());
        assertEquals(520, get(client.count(filter)));
    }

    @Test
    void anObjectKeepsItsStateOnlyIfItsMethodReturns() {
        failure(ErrorCode.NOT_FOUND, client.state(NOTES, "k/1"));
        assertEquals(1, get(client.call(NOTES, "k/1", NOTE, "a", "first")));
        assertEquals(1, get(client.call(NOTES, "k/1", NOTE, "a", "first")));
        failure(ErrorCode.REJECTED, client.call(NOTES, "k/1", NOTE, ""));
        assertEquals(List.of("a"), get(client.state(NOTES, "k/1")));
    }

    @Test
    void aQueueHoldsRunsBeyondItsLimit() {
        get(client.queues()
                .set("narrow", Queues.Limits.none().concurrency(1).perKey(1).rate(100, Duration.ofSeconds(1))));
        StartOptions queued =
                StartOptions.defaults().queue("narrow").key("k").priority(1).timeout(DAY).gracePeriod(DAY);
        Run<String> first = get(client.start(WAITING, "queued-1", null, queued));
        get(first.update(HALVE, 2));
        Run<String> second = get(client.start(QUICK, "queued-2", null, queued));
        assertEquals(1, get(client.queues().describe("narrow")).get("queued").asLong());
        get(first.signal(WORD, "go"));
        assertEquals("ok", get(second.result()));
        get(client.queues().delete("narrow", true));
        assertEquals(List.of(), get(client.queues().list()));
    }

    @Test
    void requeueChangesARunUntilItStarts() {
        try (Node own = Fixtures.node(QUICK).open()) {
            get(own.queues().set("mail", Queues.Limits.none().concurrency(1)));
            Run<String> run = get(own.start(QUICK, "late", null, StartOptions.defaults().queue("mail").delay(DAY)));
            failure(ErrorCode.INVALID_INPUT, run.requeue(null, null));
            failure(ErrorCode.INVALID_INPUT, run.requeue(1001, DAY));
            assertEquals("late", get(run.requeue(0)).id());
            get(run.requeue(Duration.ZERO));
            assertEquals("ok", get(run.result()));
            failure(ErrorCode.WRONG_STATE, run.requeue(1));
        }
    }

    @Test
    void debounceMaxMustCoverTheDebounce() {
        try (Node own = Fixtures.node(QUICK).open()) {
            get(own.queues().set("mail", Queues.Limits.none().concurrency(1)));
            StartOptions debounced = StartOptions.defaults().queue("mail").debounce(DAY);
            var refused = own.start(QUICK, "short", null, debounced.debounceMax(Duration.ofHours(1)));
            assertContains("at least as long", failure(ErrorCode.INVALID_INPUT, refused).getMessage());
            get(own.start(QUICK, "long", null, debounced.debounceMax(DAY)));
        }
    }

    @Test
    void aScheduleStartsRuns() {
        Schedules schedules = client.schedules();
        Schedule yearly = Schedule.cron("0 0 1 1 *").timeZone(ZoneId.of("Europe/Paris")).overlap(Schedule.Overlap.ALLOW)
                .catchUp(DAY).start(StartOptions.defaults().attribute("by", "schedule"));
        get(schedules.create("yearly", yearly, QUICK, null));
        get(schedules.trigger("yearly"));
        get(schedules.backfill("yearly", Instant.parse("2020-06-01T00:00:00Z"), Instant.parse("2021-06-01T00:00:00Z")));
        eventually(() -> get(client.count(RunFilter.all().attribute("by", "schedule"))) == 2);
        assertTrue(get(schedules.pause("yearly", "holiday")).get("paused").isTrue());
        assertFalse(get(schedules.resume("yearly")).get("paused").isTrue());
        get(schedules.replace("yearly", Schedule.every(DAY).jitter(Duration.ofSeconds(5)), QUICK, null));
        assertEquals(86_400, get(schedules.describe("yearly")).get("everySeconds").asLong());
        assertEquals(1, get(schedules.list()).size());
        get(schedules.delete("yearly"));
        failure(ErrorCode.NOT_FOUND, schedules.describe("yearly"));
    }

    @Test
    void aJobCallsItsUrl() throws IOException {
        var received = new CompletableFuture<String>();
        HttpServer server = HttpServer.create(new InetSocketAddress(InetAddress.getByName("127.0.0.1"), 0), 0);
        server.createContext("/", exchange -> {
            received.complete(new String(exchange.getRequestBody().readAllBytes(), UTF_8));
            exchange.sendResponseHeaders(204, -1);
            exchange.close();
        });
        server.start();
        try {
            Jobs jobs = client.jobs();
            String url = "http://127.0.0.1:" + server.getAddress().getPort() + "/";
            get(jobs.create("job", Json.object("url", url, "body", List.of(1), "delay", DAY)));
            assertEquals("paused", get(jobs.control("job", Jobs.Control.PAUSE)).get("status").asText());
            get(jobs.change("job", Json.object("delay", MOMENT)));
            get(jobs.control("job", Jobs.Control.RESUME));
            assertEquals("[1]", get(received));
            assertEquals(1, jobs.list().count());
            get(jobs.delete("job"));
            failure(ErrorCode.NOT_FOUND, jobs.describe("job"));
        } finally {
            server.stop(0);
        }
    }

    @Test
    void aBlueprintStartsAndStopsAService() {
        Json blueprint = Json.parse("{\"services\": {\"echo\": {\"version\": 1, \"instances\": 1}}}");
        assertContains("echo", get(client.services().plan(blueprint)).toString());
        get(client.services().apply(blueprint));
        eventually(() -> !get(client.services().endpoints("echo")).isEmpty());
        assertEquals("echo.invalid:1", get(client.services().endpoints("echo")).get(0).address());
        get(client.services().control("echo", Services.Control.RESTART));
        get(client.services().apply(Json.parse("{\"services\": {}}")));
        eventually(() -> !get(client.services().describe()).toString().contains("echo"));
    }

    @Test
    void genericRequestsAndPayloadsWork() {
        assertContains("flotilla_", get(client.request("GET", "/metrics", null)).asText());
        failure(ErrorCode.INVALID_INPUT, client.request("POST", "/v1/workflows", Json.object("typo", 1)));
        failure(ErrorCode.INVALID_INPUT, client.request("GET", "no path", null));
        byte[] bytes = {0, -1, 7};
        assertArrayEquals(bytes, get(node.store(bytes).thenCompose(node::load)));
    }

    @Test
    void callbacksThatBlockAndWaitsThatAreCancelledHoldUpNothing() {
        Run<String> run = get(node.start(WAITING, "callbacks", null));
        run.result().cancel(false);
        assertEquals("TimeoutException", caught(() -> get(run.result().orTimeout(10, TimeUnit.MILLISECONDS))));
        List<CompletableFuture<String>> nested = IntStream.range(0, 20).mapToObj(i -> run.result().thenApply(word -> {
            assertNotEquals("flotilla-exchange", Thread.currentThread().getName());
            return word + get(node.start(QUICK, "nested-" + i, null).thenCompose(Run::result));
        })).toList();
        get(run.signal(WORD, "go "));
        nested.forEach(future -> assertEquals("go ok", get(future)));
    }

    @Test
    void signalsOfOneThreadThatMayOvertakeEachOtherAreLoggedOnce() {
        Workflow<Void, String> idle = Fixtures.workflow("idle", w -> w.receive(Signal.of("end", String.class)));
        try (var lines = new Fixtures.Lines(); Node node = Fixtures.node(idle).open()) {
            Run<String> run = Fixtures.start(node, idle);
            for (int i = 0; i < 20; i++) get(run.signal(Fixtures.WORD, "joined"));
            assertEquals(0, lines.all.stream().filter(line -> line.contains("overtake")).count());
            for (int i = 0; i < 200; i++) run.signal(Fixtures.WORD, "hurried");
            assertEquals(1, lines.all.stream().filter(line -> line.contains("overtake")).count());
        }
    }
}
