import flotilla.MapOptions;
import flotilla.Node;
import flotilla.Run;
import flotilla.RunFilter;
import flotilla.RunStatus;
import flotilla.Workflow;
import flotilla.WorkflowContext;
import java.util.List;
import java.util.stream.IntStream;

/** A run that starts a thousand child workflows and sums their results. */
public final class FanOut {
    static final int PIECE_SIZE = 100;

    static final Workflow<Integer, Long> COUNT_PIECE =
            Workflow.of("count_primes_piece", 1, Integer.class, Long.class, FanOut::countPiece);
    static final Workflow<Integer, Long> COUNT_ALL =
            Workflow.of("count_primes", 1, Integer.class, Long.class, FanOut::countAll);

    private FanOut() {}

    static long countPiece(int first, WorkflowContext w) {
        return w.step("count", Long.class,
                step -> IntStream.range(first, first + PIECE_SIZE).filter(FanOut::isPrime).count());
    }

    static long countAll(int pieces, WorkflowContext w) {
        List<Integer> firsts = IntStream.range(0, pieces).mapToObj(piece -> piece * PIECE_SIZE).toList();
        MapOptions limit = MapOptions.defaults().concurrency(100);
        List<Long> counts = w.map(firsts, limit, first -> w.child(COUNT_PIECE, first).result()).get();
        return counts.stream().mapToLong(Long::longValue).sum();
    }

    static boolean isPrime(int n) {
        return n >= 2 && IntStream.rangeClosed(2, (int) Math.sqrt(n)).noneMatch(divisor -> n % divisor == 0);
    }

    public static void main(String[] arguments) {
        try (var node = Node.builder().inMemory().add(COUNT_ALL, COUNT_PIECE).open()) {
            long primes = node.start(COUNT_ALL, "primes", 1_000).thenCompose(Run::result).join();
            System.out.println("there are " + primes + " primes below 100,000");
            RunFilter children = RunFilter.all().type(COUNT_PIECE.name()).status(RunStatus.COMPLETED);
            System.out.println(node.count(children).join() + " children counted them");
        }
    }
}
