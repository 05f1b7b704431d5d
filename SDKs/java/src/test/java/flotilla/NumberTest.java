package flotilla;

import static flotilla.Fixtures.assertContains;
import static flotilla.Fixtures.outputOf;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.math.BigDecimal;
import java.util.List;
import java.util.OptionalDouble;
import java.util.OptionalInt;
import java.util.OptionalLong;
import org.junit.jupiter.api.Test;

class NumberTest {
    private record Totals(OptionalInt count, OptionalLong sum, OptionalDouble mean) {}

    private record Amount(Number value) {}

    private record Series(String name, List<Double> ratios) {}

    private static final TypeRef<Totals> TOTALS = TypeRef.of(Totals.class);
    private final Values values = new Values(new JacksonCodec());

    @Test
    void optionalNumbersComeBackEqual() {
        for (Totals totals : List.of(new Totals(OptionalInt.of(1), OptionalLong.of(Long.MAX_VALUE), OptionalDouble.of(0.1)),
                new Totals(OptionalInt.empty(), OptionalLong.empty(), OptionalDouble.empty()), new Totals(null, null, null))) {
            assertEquals(totals, values.result(Json.parse(values.ofStep(totals, TOTALS, "sum").json()), TOTALS));
        }
    }

    @Test
    void anOptionalNumberKeepsTheJsonThatReplaysCompare() {
        assertEquals(Json.object("empty", false, "present", true, "asInt", 1).members(), values.json(OptionalInt.of(1)).members());
    }

    @Test
    void anOptionalNumberTakesAPlainNumberAndNoOtherObject() {
        assertEquals(OptionalInt.of(1), values.result(Json.object("count", 1), TOTALS).count);
        assertThrows(FlotillaException.class, () -> values.result(Json.object("count", Json.object("asLong", 1)), TOTALS));
    }

    @Test
    void theRefusalOfANumberThatIsNotFiniteNamesItsField() {
        for (double ratio : new double[] {Double.NaN, Double.NEGATIVE_INFINITY}) {
            var series = new Series("NaN", List.of(1.0, ratio));
            assertContains(".ratios[1]", outputOf(w -> {
                var error = assertThrows(FlotillaException.class, () -> w.step("divide", Series.class, step -> series));
                return error.code() + " " + error.getMessage();
            }));
            assertContains(".ratios[1]", assertThrows(FlotillaException.class, () -> values.json(series)).getMessage());
        }
    }

    @Test
    void aNumberKeepsTheDigitsThatADoubleLacks() {
        var type = TypeRef.of(Amount.class);
        for (Number number : List.<Number>of(new BigDecimal("1.1234567890123456789"), 0.1, -0.0, 2e23, 1, Long.MAX_VALUE)) {
            assertEquals(number, values.result(values.input(new Amount(number), type, "pay"), type).value);
        }
        assertEquals(2e23, values.result(Json.parse("{\"value\":2e23}"), type).value);
    }
}
