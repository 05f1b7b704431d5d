package flotilla;

import java.time.Instant;

/**
 * The permission to read the streams of one run, and nothing else, for a limited time.
 *
 * @param path where any node or proxy serves the streams; it contains the secret
 * @param expiresAt when the permission ends
 */
public record StreamToken(String path, Instant expiresAt) {
    /** Omits the secret. */
    @Override
    public String toString() {
        return "StreamToken[expiresAt=" + expiresAt + "]";
    }
}
