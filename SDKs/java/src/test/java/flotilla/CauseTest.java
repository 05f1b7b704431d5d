package flotilla;

import static flotilla.Fixtures.assertContains;
import static flotilla.Fixtures.failure;
import static flotilla.Fixtures.node;
import static flotilla.Fixtures.start;
import static flotilla.Fixtures.workflow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.io.IOException;
import java.sql.SQLException;
import java.sql.SQLIntegrityConstraintViolationException;
import java.util.Arrays;
import java.util.List;
import org.junit.jupiter.api.Test;

@SuppressWarnings("serial")
class CauseTest {
    private static final class Unsaved extends RuntimeException {
        int row;

        Unsaved(String message, Throwable cause) {
            super(message, cause);
        }
    }

    private static final class Duplicate extends SQLIntegrityConstraintViolationException {
        Duplicate() {
            super("duplicate", "23505", 1062);
        }
    }

    private static Throwable copyOf(Unsaved error, Throwable preset) {
        var errors = new Errors(new Values(new JacksonCodec()),
                List.of(ExceptionType.of(Unsaved.class, message -> new Unsaved(message, preset))));
        return errors.restore(Json.object("isOwn", true, "failure", Json.object("cause", errors.describe(error))));
    }

    private static void assertDuplicate(Throwable error) {
        SQLException sql = assertInstanceOf(SQLException.class, error);
        assertEquals("duplicate 23505 1062", sql.getMessage() + " " + sql.getSQLState() + " " + sql.getErrorCode());
    }

    @Test
    void theRealCausesReplaceOneThatAConstructorSets() {
        var error = new Unsaved("order", new Unsaved("line", new Duplicate()));
        error.row = 7;
        for (Throwable preset : Arrays.asList(new IOException("unknown"), new Unsaved("unknown", null), null)) {
            Throwable copy = copyOf(error, preset);
            assertEquals(List.of("order", "line", "duplicate"), Errors.chain(copy).stream().map(Throwable::getMessage).toList());
            assertEquals(7, ((Unsaved) copy).row);
            assertDuplicate(copy.getCause().getCause());
        }
    }

    @Test
    void aCauseThatOnlyTheFunctionCanBuildStaysAndIsLoggedIfItDiffers() {
        var error = new Unsaved("order", new IOException("full"));
        try (var lines = new Fixtures.Lines()) {
            assertEquals("full", copyOf(error, new IOException("full")).getCause().getMessage());
            assertEquals(List.of(), lines.all.stream().filter(line -> line.contains("Unsaved")).toList());
            assertInstanceOf(IOException.class, copyOf(error, new IOException("unknown")).getCause());
            assertContains("differs from the real one", lines.all.toString());
        }
    }

    @Test
    void anSqlExceptionInAValueKeepsItsStateAndItsCode() throws IOException {
        var error = new SQLException("duplicate", "23505", 1062, new IOException("inner"));
        error.setNextException(new Duplicate());
        var codec = new JacksonCodec();
        var copy = (SQLException) codec.decode(codec.encode(error), SQLException.class);
        assertDuplicate(copy);
        assertDuplicate(copy.getNextException());
        assertEquals("inner", copy.getCause().getMessage());
    }

    @Test
    void theSqlExceptionOfAStepIsTheCauseInTheWorkflowAndInTheClient() {
        for (Exception thrown : List.of(new Duplicate(), new IllegalStateException(new Duplicate()))) {
            StepAction insert = step -> {
                throw thrown;
            };
            Workflow<Void, String> save = workflow("save", w -> {
                assertDuplicate(assertThrows(StepFailedException.class, () -> w.step("retried", Retry.attempts(1), insert)).getCause());
                var error = assertThrows(StepFailedException.class, () -> w.step("once", insert));
                assertInstanceOf(SQLIntegrityConstraintViolationException.class, error.getCause());
                throw error;
            });
            try (Node node = node(save).replayAlways(true).open()) {
                assertDuplicate(failure(ErrorCode.FAILED, start(node, save).result()).getCause());
            }
        }
    }
}
