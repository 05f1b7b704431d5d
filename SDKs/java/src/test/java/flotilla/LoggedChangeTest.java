package flotilla;

import static flotilla.Fixtures.assertContains;
import static flotilla.Fixtures.outputOf;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.io.IOException;
import java.math.BigDecimal;
import java.time.DateTimeException;
import java.time.format.DateTimeParseException;
import java.util.Date;
import org.junit.jupiter.api.Test;

@SuppressWarnings("serial")
class LoggedChangeTest {
    private record Amount(Object value) {}

    private record Outcome(Exception error, Date day) {}

    private static final class Overdrawn extends RuntimeException {
        Object amount = new BigDecimal("0.12345678901234567890123");
    }

    private static String logOf(RuntimeException error, ExceptionType<?> type) {
        StepAction action = step -> {
            throw error;
        };
        try (var lines = new Fixtures.Lines()) {
            outputOf(w -> assertThrows(type.type, () -> w.step("fail", action)), type);
            return lines.all.toString();
        }
    }

    @Test
    void aChangedFieldOfAnExceptionIsLogged() {
        assertContains("Overdrawn.amount would not come back equal",
                logOf(new Overdrawn(), ExceptionType.of(Overdrawn.class, message -> new Overdrawn())));
    }

    @Test
    void changedDataOfAnExceptionIsLogged() {
        assertContains("would not come back equal at .value", logOf(new Overdrawn(),
                ExceptionType.of(Overdrawn.class, Amount.class, error -> new Amount(error.amount), data -> new Overdrawn())));
    }

    @Test
    void aSubclassThatComesBackAsItsBaseIsLogged() {
        assertContains("DateTimeParseException comes back as", logOf(new DateTimeParseException("bad", "x", 0),
                ExceptionType.of(DateTimeException.class, DateTimeException::new)));
    }

    @Test
    void anExceptionOrADateThatLosesItsClassIsLogged() {
        try (var lines = new Fixtures.Lines()) {
            var values = new Values(new JacksonCodec());
            values.ofStep(new Outcome(new IOException("lost"), null), TypeRef.of(Outcome.class), "read");
            values.ofStep(new Outcome(null, new java.sql.Date(0)), TypeRef.of(Outcome.class), "read");
            assertContains("java.io.IOException becomes java.lang.Exception", lines.all.toString());
            assertContains("java.sql.Date becomes java.util.Date", lines.all.toString());
        }
    }
}
