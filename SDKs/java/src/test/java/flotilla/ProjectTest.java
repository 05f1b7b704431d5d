package flotilla;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.attribute.PosixFilePermissions;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.TreeSet;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Compares the SDK with other files of the repository, which is the working directory. */
class ProjectTest {
    private static List<String[]> matches(String pattern, String text) {
        return Pattern.compile(pattern, Pattern.DOTALL).matcher(text).results()
                .map(match -> IntStream.rangeClosed(1, match.groupCount()).mapToObj(match::group)
                        .toArray(String[]::new))
                .toList();
    }

    @Test
    void theErrorCodesAreSwifts() throws IOException {
        // `make reference` generates this page from Swift's enums, and a Swift test keeps it current.
        String page = Files.readString(Path.of("docs/reference/errors.md"));
        Set<String> expected = new TreeSet<>(Set.of("protocolError"));
        matches("\n\\| `(\\w+)` \\|", page).forEach(row -> expected.add(row[0]));
        assertEquals(expected, Stream.of(ErrorCode.values()).map(ErrorCode::wireName)
                .collect(Collectors.toCollection(TreeSet::new)));
    }

    @Test
    void theFrameNumbersAreTheHeaders() throws Exception {
        List<String[]> constants = matches("FLOTILLA_(?:FRAME_|(?=FLAG_))(\\w+) = (\\d+)",
                Files.readString(Path.of("SDKs/c/flotilla.h")));
        assertEquals(Wire.class.getDeclaredFields().length, constants.size());
        for (String[] constant : constants) {
            assertEquals(Integer.parseInt(constant[1]), Wire.class.getDeclaredField(constant[0]).getInt(null),
                    constant[0]);
        }
    }

    @Test
    void framesMayBeSplitAnywhere() {
        byte[] one = new Frame(Wire.VALUE, "näme").call(-1).options("a", 1).text("payload").encode();
        byte[] two = ByteBuffer.allocate(2 * one.length).put(one).put(one).array();
        for (int split = 0; split <= two.length; split++) {
            var reader = new Frame.Reader();
            List<Frame> frames = new ArrayList<>();
            reader.read(ByteBuffer.wrap(two, 0, split), frames::add);
            reader.read(ByteBuffer.wrap(two, split, two.length - split), frames::add);
            assertEquals(2, frames.size());
            frames.forEach(frame -> assertArrayEquals(one, frame.encode()));
        }
    }

    @Test
    void librariesAreNotExtractedWhereOthersCanWrite(@TempDir Path folder) throws IOException {
        Path own = NativeLoader.privateFolder(folder.resolve("own"));
        Path link = Files.createSymbolicLink(folder.resolve("link"), own);
        assertThrows(IOException.class, () -> NativeLoader.privateFolder(link));
        Files.setPosixFilePermissions(own, PosixFilePermissions.fromString("rwxrwxrwx"));
        assertThrows(IOException.class, () -> NativeLoader.privateFolder(own));
    }

    @Test
    void aChosenCacheThatOthersCanWriteToGetsAPrivateFolder(@TempDir Path folder) throws IOException {
        String before = System.setProperty("flotilla.cache", folder.toString());
        try {
            assertEquals(folder, NativeLoader.cache());
            Files.setPosixFilePermissions(folder, PosixFilePermissions.fromString("rwxrwxrwx"));
            Path cache = NativeLoader.cache();
            assertEquals(folder, cache.getParent());
            assertEquals("rwx------", PosixFilePermissions.toString(Files.getPosixFilePermissions(cache)));
            System.setProperty("flotilla.cache", Files.createSymbolicLink(folder.resolve("link"), folder).toString());
            assertThrows(IOException.class, NativeLoader::cache);
        } finally {
            if (before == null) System.clearProperty("flotilla.cache");
            else System.setProperty("flotilla.cache", before);
        }
    }

    @Test
    void anEmptyCachePropertyCountsAsUnset() throws IOException {
        String before = System.setProperty("flotilla.cache", "");
        try {
            Path cache = NativeLoader.cache();
            System.clearProperty("flotilla.cache");
            assertEquals(NativeLoader.cache(), cache);
        } finally {
            if (before != null) System.setProperty("flotilla.cache", before);
        }
    }

    @Test
    void aCacheThatKubernetesHasOpenedToAGroupIsClosedAgain(@TempDir Path folder) throws IOException {
        String before = System.setProperty("flotilla.cache", folder.toString());
        try {
            var widened = PosixFilePermissions.fromString("rwxrwx---");
            Files.setPosixFilePermissions(folder, widened);
            Path cache = NativeLoader.cache();
            Path file = Files.createFile(cache.resolve("library"));
            Files.setPosixFilePermissions(file, PosixFilePermissions.fromString("r-x------"));
            assertTrue(NativeLoader.isPrivate(file));
            for (Path path : new Path[] {cache, file}) Files.setPosixFilePermissions(path, widened);
            assertEquals(cache, NativeLoader.cache());
            assertEquals("rwx------", PosixFilePermissions.toString(Files.getPosixFilePermissions(cache)));
            assertFalse(NativeLoader.isPrivate(file), "the group may have changed the file");
        } finally {
            if (before == null) System.clearProperty("flotilla.cache");
            else System.setProperty("flotilla.cache", before);
        }
    }

    @Test
    void theManualsCodeIsFromTheTestedExamples() throws IOException {
        var examples = new StringBuilder();
        try (Stream<Path> files = Files.list(Path.of("SDKs/java/examples"))) {
            for (Path file : files.toList()) examples.append(Files.readString(file).replaceAll("\\s", ""));
        }
        for (String page : List.of("docs/java/tutorial.md", "SDKs/java/README.md")) {
            List<String[]> blocks = matches("```java\n(.*?)```", Files.readString(Path.of(page)));
            assertFalse(blocks.isEmpty());
            for (String[] block : blocks) {
                for (String part : block[0].split("\n\n")) assertTrue(
                        examples.indexOf(part.replaceAll("\\s", "")) >= 0, part);
            }
        }
    }
}
