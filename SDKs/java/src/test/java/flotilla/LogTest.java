package flotilla;

import static org.junit.jupiter.api.Assertions.assertFalse;

import java.lang.System.Logger.Level;
import java.util.concurrent.CompletableFuture;
import java.util.logging.Logger;
import org.junit.jupiter.api.Test;

class LogTest {
    @Test
    void closingAwaitsTheThreadButGivesUpOnABlockedHandler() throws Exception {
        var thread = new CompletableFuture<Thread>();
        var released = new CompletableFuture<Boolean>();
        Logger logger = Logger.getLogger("flotilla");
        logger.setFilter(line -> !"block".equals(line.getMessage())
                || thread.complete(Thread.currentThread()) && released.join());
        var log = new Log();
        try {
            log.write(Level.ERROR, "block", null);
            thread.get();
            log.close(1);
        } finally {
            released.complete(false);
            logger.setFilter(null);
        }
        log.close(Long.MAX_VALUE);
        assertFalse(thread.get().isAlive());
    }
}
