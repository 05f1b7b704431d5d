package conformance;

import com.fasterxml.jackson.annotation.JsonFormat;
import flotilla.Definition;
import flotilla.Workflow;
import java.math.BigDecimal;
import java.time.Instant;
import java.time.LocalDate;
import java.util.Arrays;
import java.util.List;
import java.util.Map;

/** The table of docs/reference/values.md. */
record Portable(double duration, Instant time, LocalDate date,
        @JsonFormat(shape = JsonFormat.Shape.STRING) BigDecimal decimal, byte[] bytes, long integer, List<String> list,
        Map<String, Integer> map, String nothing) {
    private static final Portable TABLE = new Portable(90.5, Instant.parse("2030-01-02T03:04:05.123456Z"),
            LocalDate.of(2030, 1, 2), new BigDecimal("12345678901234567.800"), new byte[] {0, (byte) 251, (byte) 255},
            Long.MAX_VALUE, List.of(), Map.of(), null);

    static final Definition[] ALL = {
        Workflow.of("portable_java", 1, Portable.class, Portable.class, (given, w) -> {
            if (!given.matchesTable()) throw new IllegalArgumentException(given.toString());
            return TABLE;
        }),
        Workflow.of("send_portable_java", 1, String.class, Boolean.class, (type, w) ->
                w.child(Workflow.remote(type, 1, Portable.class, Portable.class), TABLE).result().matchesTable()),
    };

    /** A record compares arrays by identity. */
    private boolean matchesTable() {
        return Arrays.equals(bytes, TABLE.bytes)
                && new Portable(duration, time, date, decimal, TABLE.bytes, integer, list, map, nothing).equals(TABLE);
    }
}
