package flotilla;

import static flotilla.Fixtures.MOMENT;
import static flotilla.Fixtures.caught;
import static flotilla.Fixtures.outputOf;
import static org.junit.jupiter.api.Assertions.assertEquals;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;

class ConditionTest {
    @Test
    void aConditionReturnsOnlyWhileItsPredicateHolds() {
        assertEquals("1", outputOf(w -> {
            var holders = new AtomicInteger();
            var most = new AtomicInteger();
            w.map(List.of(1, 2, 3), item -> {
                w.await("free", () -> holders.get() == 0);
                most.accumulateAndGet(holders.incrementAndGet(), Math::max);
                w.sleep(MOMENT);
                return holders.decrementAndGet();
            });
            return most.get();
        }));
    }

    @Test
    void aConditionThatIsFalseAgainStillTimesOut() {
        assertEquals("[false, true]", outputOf(w -> {
            var isFree = new AtomicBoolean(true);
            return w.map(List.of(1, 2), item -> {
                boolean hasIt = w.await("free", Duration.ofSeconds(1), isFree::get);
                isFree.set(false);
                return hasIt;
            }).stream().sorted().toList();
        }));
    }

    @Test
    void aPredicateThatThrowsWhenItIsCheckedAgainFailsItsOwnWait() {
        assertEquals("[NoSuchElementException, job]", outputOf(w -> {
            List<String> jobs = new ArrayList<>(List.of("job"));
            return w.map(List.of(1, 2), item -> caught(() -> {
                w.await("job", String.class, () -> jobs.iterator().next());
                return jobs.remove(0);
            })).stream().sorted().toList();
        }));
    }
}
