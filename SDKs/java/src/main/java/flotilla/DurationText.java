package flotilla;

import java.time.Duration;
import java.util.Locale;
import java.util.Map;
import java.util.regex.Pattern;

/** Reads the durations of settings, such as {@code 1m30s}. The library refuses malformed ones. */
final class DurationText {
    private static final Pattern PART = Pattern.compile("(\\d+(?:\\.\\d+)?)(ms|[smhdw])");
    private static final Map<String, Integer> MILLISECONDS =
            Map.of("ms", 1, "s", 1_000, "m", 60_000, "h", 3_600_000, "d", 86_400_000, "w", 604_800_000);

    private DurationText() {}

    static Duration parse(String text) {
        return Duration.ofMillis((long) PART.matcher(text.toLowerCase(Locale.ROOT)).results()
                .mapToDouble(part -> Double.parseDouble(part.group(1)) * MILLISECONDS.get(part.group(2))).sum());
    }
}
