package flotilla;

import static flotilla.Fixtures.DAY;
import static flotilla.Fixtures.caught;
import static flotilla.Fixtures.result;
import static flotilla.Fixtures.workflow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.time.Duration;
import java.time.Instant;
import java.util.List;
import org.junit.jupiter.api.Test;

class RetryTest {
    private static final Retry HOURLY =
            Retry.attempts(2).delay(Duration.ofHours(1)).maxDelay(Duration.ofHours(1)).jitter(0);

    @Test
    void anExceptionChoosesItsDelayWithinThePolicysLimitsAndKeepsItsType() {
        List<Retry> policies = List.of(
                HOURLY.retryAfter(error -> Duration.parse(error.getMessage())).retryIf(error -> true).factor(1),
                HOURLY.retryAfter(error -> DAY.negated()),
                HOURLY.retryAfter(error -> null),
                HOURLY.retryAfter(error -> Duration.parse("soon")),
                HOURLY.retryAfter(error -> Duration.ofSeconds(Long.MAX_VALUE)).totalTimeout(DAY),
                HOURLY.retryIf(error -> false).retryAfter(error -> DAY));
        var workflow = workflow("throttled", w -> policies.stream().map(policy -> {
            Instant before = w.now();
            var error = assertThrows(StepFailedException.class, () -> w.step("call", policy, step -> {
                throw new ArithmeticException("PT5H");
            }));
            assertInstanceOf(ArithmeticException.class, error.getCause());
            return Duration.between(before, w.now()).toHours();
        }).toList());
        try (Simulation simulation = Simulation.builder().nodes(1)
                .add(workflow, ExceptionType.of(ArithmeticException.class, ArithmeticException::new)).open()) {
            assertEquals("[5, 0, 1, 1, 0, 0]", result(simulation, workflow));
        }
    }

    @Test
    void aTaskRefusesAFunctionThatWouldNeverRun() {
        assertEquals("INVALID_INPUT", caught(() -> TaskOptions.defaults().retry(HOURLY.retryAfter(error -> DAY))));
    }
}
