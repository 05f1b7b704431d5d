import static java.nio.charset.StandardCharsets.UTF_8;

import com.fasterxml.jackson.core.JsonProcessingException;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import flotilla.FlotillaException;
import flotilla.Node;
import flotilla.Run;
import flotilla.RunStatus;
import flotilla.Signal;
import flotilla.Workflow;
import flotilla.WorkflowContext;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.file.Path;
import java.util.Locale;
import java.util.concurrent.CompletionException;
import java.util.concurrent.Executors;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** An HTTP service with a node inside. An order is durable before the service answers. */
public final class OrderService {
    record Order(String item) {}

    record Answer(int status, String text) {}

    static final Signal<Integer> PAID = Signal.of("paid", Integer.class);
    static final Workflow<Order, String> SHIP_ORDER =
            Workflow.of("ship_order", 1, Order.class, String.class, OrderService::ship);

    /** Limits a request's JSON. A longer value gets status 400. */
    private static final int BODY_BYTES_MAX = 4_096;
    private static final Pattern ROUTE = Pattern.compile("/orders/([\\w-]{1,64})(|/payment)");
    private static final ObjectMapper JSON = new ObjectMapper();

    private OrderService() {}

    static String ship(Order order, WorkflowContext w) {
        String parcel = w.step("pack", String.class, step -> "parcel of " + order.item());
        return parcel + ", shipped for " + w.receive(PAID) + " cents";
    }

    /** Answers a request. A client can safely repeat each one. */
    static Answer answer(Node node, String method, String path, JsonNode body) {
        Matcher route = ROUTE.matcher(path);
        if (!route.matches()) return new Answer(404, "no such route");
        Run<String> run = node.run(SHIP_ORDER, route.group(1));
        return switch (method + route.group(2)) {
            case "PUT" -> {
                String item = body.path("item").asText("");
                if (item.isEmpty()) yield new Answer(400, "an order looks like {\"item\": \"kettle\"}");
                node.start(SHIP_ORDER, run.id(), new Order(item)).join();
                yield new Answer(202, "accepted");
            }
            case "POST/payment" -> {
                int cents = body.isInt() ? body.intValue() : 0;
                if (cents <= 0) yield new Answer(400, "a payment is a positive number of cents");
                run.signal(PAID, cents, "payment", 1).join();
                yield new Answer(202, "accepted");
            }
            case "GET" -> {
                RunStatus status = run.describe().join().status();
                if (status != RunStatus.COMPLETED) yield new Answer(200, status.name().toLowerCase(Locale.ROOT));
                yield new Answer(200, run.result().join());
            }
            default -> new Answer(404, "no such route");
        };
    }

    static void handle(Node node, HttpExchange exchange) throws IOException {
        Answer answer;
        try {
            JsonNode body = JSON.readTree(exchange.getRequestBody().readNBytes(BODY_BYTES_MAX));
            answer = answer(node, exchange.getRequestMethod(), exchange.getRequestURI().getPath(), body);
        } catch (JsonProcessingException e) {
            answer = new Answer(400, "the body is not JSON");
        } catch (CompletionException e) {
            if (!(e.getCause() instanceof FlotillaException error)) throw e;
            int status = switch (error.code()) {
                case NOT_FOUND -> 404;
                case CONFLICT -> 409;
                default -> 500;
            };
            answer = new Answer(status, error.getMessage());
        }
        try (exchange) {
            exchange.getResponseHeaders().set("Content-Type", "text/plain; charset=utf-8");
            exchange.sendResponseHeaders(answer.status(), 0);
            exchange.getResponseBody().write((answer.text() + "\n").getBytes(UTF_8));
        }
    }

    /** Takes an optional port, and serves until SIGTERM or Ctrl-C. */
    public static void main(String[] arguments) throws IOException {
        int port = arguments.length > 0 ? Integer.parseInt(arguments[0]) : 8080;
        var server = HttpServer.create(new InetSocketAddress("127.0.0.1", port), 0);
        var threads = Executors.newCachedThreadPool();
        try (var node = Node.builder().data(Path.of("data")).add(SHIP_ORDER).open()) {
            server.createContext("/", exchange -> handle(node, exchange));
            server.setExecutor(threads);
            server.start();
            System.out.println("listening on http://127.0.0.1:" + server.getAddress().getPort());
            node.serve();
        } finally {
            server.stop(0);
            threads.shutdown();
        }
    }
}
