import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertLinesMatch;

import flotilla.Run;
import flotilla.Simulation;
import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Runs each example in a JVM of its own, which also shows that the program exits. */
class ExamplesTest {
    private static final String KETTLE = "{\"item\": \"kettle\"}";

    @TempDir
    Path folder;
    private Process process;
    private HttpClient http;
    private String address;

    @Test
    void theSagaShipsAKettleAndCompensatesAUnicornInReverse() throws Exception {
        assertPrints(OrderSaga.class, "reserve kettle", "charge 3000", "pack kettle", "order-kettle: parcel of kettle",
                "reserve unicorn", "charge 9900", "refund 9900", "release unicorn", ".*order-unicorn.*out of stock");
    }

    @Test
    void anAllowedPaymentIsMade() throws Exception {
        assertPrints(HumanApproval.class, "paid 120000 cents, allowed by ann");
    }

    @Test
    void aRefusedOrUnansweredPaymentIsNotMade() throws Exception {
        try (var simulation = Simulation.builder().add(HumanApproval.PAYMENT).open()) {
            String seed = "seed " + simulation.seed();
            Run<String> refused = simulation.start(HumanApproval.PAYMENT, "refused", 500).get();
            simulation.advance(Duration.ofSeconds(1));
            simulation.resolve(HumanApproval.MAILBOX.take(), new HumanApproval.Decision(false, "bob")).get();
            assertEquals("refused by bob", refused.result().get(), seed);
            Run<String> unanswered = simulation.start(HumanApproval.PAYMENT, "unanswered", 500).get();
            assertEquals("nobody answered", unanswered.result().get(), seed);
            simulation.verifyReplays();
        }
    }

    @Test
    void aThousandChildrenCountThePrimes() throws Exception {
        assertPrints(FanOut.class, "there are 9592 primes below 100,000", "1000 children counted them");
    }

    @Test
    void aTriggeredScheduleWritesItsReport() throws Exception {
        assertPrints(NightlyReport.class, "the next report is due at \\d{4}-.+", "fired now: north: 5000 cents");
    }

    @Test
    void eachCallOfACounterCountsOnce() throws Exception {
        assertPrints(KeyedCounter.class, "even: 35", "odd: 35");
    }

    @Test
    void anAcceptedOrderIsShippedAfterTheServiceIsKilled() throws Exception {
        startService();
        send("PUT", "/orders/17", KETTLE, 202);
        kill();

        startService();
        assertEquals("running", send("GET", "/orders/17", "", 200));
        send("PUT", "/orders/17", KETTLE, 202);
        send("PUT", "/orders/17", "{\"item\": \"spoon\"}", 409);
        send("POST", "/orders/17/payment", "3000", 202);
        String text = "running";
        while (text.equals("running")) text = send("GET", "/orders/17", "", 200);
        assertEquals("parcel of kettle, shipped for 3000 cents", text);
        send("POST", "/orders/17/payment", "3000", 202);
        process.destroy();
        assertEquals(0, process.waitFor());
    }

    @Test
    void badRequestsStartNoOrder() throws Exception {
        startService();
        for (String body : List.of("", "{", "{}", "null", "-1")) {
            send("PUT", "/orders/17", body, 400);
            send("POST", "/orders/17/payment", body, 400);
        }
        send("PUT", "/orders/", KETTLE, 404);
        send("POST", "/orders/17/payment", "3000", 404);
        send("GET", "/orders/17", "", 404);
    }

    @AfterEach
    void kill() throws InterruptedException {
        if (process != null) process.destroyForcibly().waitFor();
    }

    private void start(Class<?> example, String... arguments) throws IOException {
        var command = new ArrayList<>(List.of(Path.of(System.getProperty("java.home"), "bin", "java").toString(),
                "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData", "-Dflotilla.cache=" + folder.resolve("cache"),
                "-cp", System.getProperty("java.class.path"), example.getName()));
        command.addAll(List.of(arguments));
        process = new ProcessBuilder(command).directory(folder.toFile())
                .redirectError(ProcessBuilder.Redirect.INHERIT).start();
    }

    /** Each expected line is a text or a regular expression. */
    private void assertPrints(Class<?> example, String... lines) throws Exception {
        start(example);
        assertEquals(0, process.waitFor());
        assertLinesMatch(Stream.of(lines), process.inputReader(UTF_8).lines());
    }

    private void startService() throws Exception {
        start(OrderService.class, "0");
        http = HttpClient.newHttpClient();
        // The test's timeout cannot interrupt a read, so another thread makes it.
        var firstLine = CompletableFuture.supplyAsync(() -> process.inputReader(UTF_8).lines().findFirst());
        address = firstLine.get().orElseThrow().replace("listening on ", "");
    }

    private String send(String method, String path, String body, int status) throws Exception {
        var request = HttpRequest.newBuilder(URI.create(address + path))
                .method(method, HttpRequest.BodyPublishers.ofString(body)).build();
        HttpResponse<String> response = http.send(request, HttpResponse.BodyHandlers.ofString());
        assertEquals(status, response.statusCode(), response.body());
        return response.body().strip();
    }
}
