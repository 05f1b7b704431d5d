package flotilla;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class ProcessTest {
    /** Opens a node with a log and ports, and saves what its standard descriptors then refer to. */
    static final class Child {
        private Child() {}

        public static void main(String[] arguments) throws IOException {
            Path folder = Path.of(arguments[0]);
            try (Node node = Node.builder().data(folder.resolve("data")).http("127.0.0.1:0").open()) {
                List<String> targets = new ArrayList<>();
                for (int i = 0; i <= 2 && node.isNode(); i++) {
                    targets.add(Files.readSymbolicLink(Path.of("/proc/self/fd/" + i)).toString());
                }
                Files.write(folder.resolve("targets"), targets);
            }
        }
    }

    @Test
    void closedStandardStreamsAreNotReusedForSocketsOrData(@TempDir Path folder) throws Exception {
        Process child = new ProcessBuilder("sh", "-c", "exec \"$@\" <&- >&- 2>&-", "sh",
                Path.of(System.getProperty("java.home"), "bin", "java").toString(), "-XX:TieredStopAtLevel=1",
                "-Dflotilla.cache=" + folder.resolve("cache"), "-cp", System.getProperty("java.class.path"),
                Child.class.getName(), folder.toString()).start();
        try {
            assertEquals(0, child.waitFor());
        } finally {
            child.destroyForcibly();
        }
        List<String> targets = Files.readAllLines(folder.resolve("targets"));
        assertEquals(3, targets.size());
        // The JVM itself takes some of them, for files that it only reads.
        for (String target : targets) assertTrue(target.matches("/dev/null|.*/modules|.*\\.jar"), target);
    }
}
