package flotilla;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.lang.System.Logger.Level;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.InvalidPathException;
import java.nio.file.LinkOption;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.nio.file.attribute.PosixFilePermissions;
import java.util.List;
import java.util.Map;
import java.util.zip.CRC32;

/** Extracts the native libraries from the jar, and loads them once. */
final class NativeLoader {
    private static final String FOLDER = "/flotilla/native/linux-" + System.getProperty("os.arch") + "/";
    private static final String BRIDGE = "libflotilla_jni.so";
    private static boolean hasBridge;
    private static boolean hasLibrary;

    private NativeLoader() {}

    static synchronized void load() {
        if (hasLibrary) return;
        if (!"Linux".equals(System.getProperty("os.name"))) throw problem("Flotilla runs only on Linux", null);
        try {
            try {
                loadFrom(cache());
            } catch (IOException | InvalidPathException | UnsatisfiedLinkError e) {
                if (!System.getProperty("flotilla.cache", "").isEmpty()) throw e;
                // A full or noexec home shows only when a file is written or loaded.
                Log.LOGGER.log(Level.DEBUG, "the user's cache folder is unusable", e);
                loadFrom(temporaryCache());
            }
        } catch (IOException | InvalidPathException | UnsatisfiedLinkError e) {
            throw problem("cannot load Flotilla's native libraries: " + e + ". They need glibc, and a writable"
                    + " folder that allows execution; choose one with -Dflotilla.cache=FOLDER", e);
        }
    }

    private static void loadFrom(Path cache) throws IOException {
        if (!hasBridge) loadBridge(cache);
        hasBridge = true;
        String named = System.getenv("FLOTILLA_LIBRARY");
        String library = named == null || named.isEmpty() ? extractLibrary(cache).toString() : named;
        byte[] path = (library + "\0").getBytes(UTF_8);
        String failure = Native.load(ByteBuffer.allocateDirect(path.length).put(path));
        if (failure != null) throw problem("cannot load " + library + ": " + failure, null);
        hasLibrary = true;
    }

    static Path cache() throws IOException {
        String chosen = System.getProperty("flotilla.cache", "");
        if (!chosen.isEmpty()) return chosenCache(Path.of(chosen).toAbsolutePath());
        String base = System.getenv("XDG_CACHE_HOME");
        Path home = base == null || base.isEmpty() ? Path.of(System.getProperty("user.home"), ".cache") : Path.of(base);
        return home.isAbsolute() ? sdkFolder(home.resolve("flotilla-java")) : temporaryCache();
    }

    private static Path temporaryCache() throws IOException {
        return folderOfUser(Path.of(System.getProperty("java.io.tmpdir")).toAbsolutePath());
    }

    private static Path chosenCache(Path chosen) throws IOException {
        try {
            return privateFolder(chosen);
        } catch (IOException e) {
            // A container's volume is often writable by everyone. Another user's folder or link could be a trap.
            if (!Files.isDirectory(chosen, LinkOption.NOFOLLOW_LINKS)) throw e;
            int owner = (int) Files.getAttribute(chosen, "unix:uid", LinkOption.NOFOLLOW_LINKS);
            if (owner == 0 || owner == user()) return folderOfUser(chosen);
            throw e;
        }
    }

    private static Path folderOfUser(Path shared) throws IOException {
        return sdkFolder(shared.resolve("flotilla-java-" + user()));
    }

    private static int user() throws IOException {
        // The owner of /proc/self is root in a process with capabilities, so read the effective ID instead.
        for (String line : Files.readAllLines(Path.of("/proc/self/status"), ISO_8859_1)) {
            if (line.startsWith("Uid:")) return Integer.parseUnsignedInt(line.split("\\s+")[2]);
        }
        throw new IOException("/proc/self/status names no user");
    }

    /** Code is loaded from this folder, so no other user may be able to write to it. */
    static Path privateFolder(Path folder) throws IOException {
        Files.createDirectories(
                folder, PosixFilePermissions.asFileAttribute(PosixFilePermissions.fromString("rwx------")));
        if (!isPrivate(folder) || !Files.isWritable(folder)) {
            throw new IOException(folder + " must be a folder that you own, and that only you can write to");
        }
        return folder;
    }

    /** A folder that the SDK has made. Kubernetes' fsGroup opens it to a group whenever it mounts the volume. */
    private static Path sdkFolder(Path folder) throws IOException {
        if (Files.isDirectory(folder, LinkOption.NOFOLLOW_LINKS) && !isPrivate(folder)
                && (int) Files.getAttribute(folder, "unix:uid", LinkOption.NOFOLLOW_LINKS) == user()) {
            Files.setPosixFilePermissions(folder, PosixFilePermissions.fromString("rwx------"));
        }
        return privateFolder(folder);
    }

    static boolean isPrivate(Path path) throws IOException {
        Map<String, Object> facts = Files.readAttributes(path, "unix:uid,mode", LinkOption.NOFOLLOW_LINKS);
        return (int) facts.get("uid") == user() && ((int) facts.get("mode") & 022) == 0;
    }

    /** The JVM binds a file to one class loader, so each loader gets its own copy. */
    private static void loadBridge(Path cache) throws IOException {
        Path copy = copy(BRIDGE, cache);
        try {
            System.load(copy.toString());
        } finally {
            Files.delete(copy);
        }
    }

    /** The index has the build's digest, and then a line with the CRC-32 and the name of each file. */
    private static Path extractLibrary(Path cache) throws IOException {
        List<String> index;
        try (InputStream in = resource("index")) {
            index = new String(in.readAllBytes(), UTF_8).lines().toList();
        }
        Path folder = sdkFolder(cache.resolve(index.get(0)));
        for (String line : index.subList(1, index.size())) {
            String[] fields = line.split(" ", 2);
            Path file = folder.resolve(fields[1]);
            if (Files.isRegularFile(file) && isPrivate(file) && checksum(file) == Long.parseLong(fields[0])) continue;
            // Other processes may be extracting or running the same file.
            Path copy = copy(fields[1], folder);
            Files.setPosixFilePermissions(copy, PosixFilePermissions.fromString("r-x------"));
            Files.move(copy, file, StandardCopyOption.ATOMIC_MOVE);
        }
        return folder.resolve("libflotilla.so");
    }

    private static long checksum(Path file) throws IOException {
        var sum = new CRC32();
        byte[] buffer = new byte[1 << 16];
        try (InputStream in = Files.newInputStream(file)) {
            for (int count; (count = in.read(buffer)) > 0; ) sum.update(buffer, 0, count);
        }
        return sum.getValue();
    }

    private static Path copy(String name, Path folder) throws IOException {
        Path copy = Files.createTempFile(folder, "extracting-", ".so");
        try (InputStream in = resource(name); OutputStream out = Files.newOutputStream(copy)) {
            in.transferTo(out);
        } catch (IOException | RuntimeException e) {
            Files.delete(copy);
            throw e;
        }
        return copy;
    }

    private static InputStream resource(String name) {
        InputStream in = NativeLoader.class.getResourceAsStream(FOLDER + name);
        if (in == null) throw problem("the class path lacks " + FOLDER + name + "; use this platform's jar", null);
        return in;
    }

    private static FlotillaException problem(String message, Throwable cause) {
        return new FlotillaException(ErrorCode.INVALID_CONFIGURATION, message, cause);
    }
}
