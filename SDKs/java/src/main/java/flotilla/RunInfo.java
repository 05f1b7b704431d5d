package flotilla;

import java.time.Instant;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.stream.Stream;

/**
 * A description of a run.
 *
 * @param id its workflow ID
 * @param type the workflow's name
 * @param version the workflow's version
 * @param status its state
 * @param startedAt when it started
 * @param attributes its searchable attributes
 * @param json the whole document of the HTTP API
 */
public record RunInfo(String id, String type, int version, RunStatus status, Instant startedAt,
        Map<String, String> attributes, Json json) {
    static RunInfo of(Json json) {
        return new RunInfo(json.get("id").asText(), json.get("type").asText(), (int) json.get("version").asLong(),
                Names.parse(RunStatus.class, json.get("status").asText()),
                        Instant.parse(json.get("startedAt").asText()),
                json.get("attributes").strings(), json);
    }

    /** Returns the build that the run is pinned to. */
    public Optional<String> build() {
        return Optional.ofNullable(json.get("build").asText());
    }

    /** Returns why the run is paused or parked, or why it was cancelled or terminated. */
    public Optional<String> reason() {
        return Stream.of("reason", "parkedReason").map(name -> json.get(name).asText()).filter(Objects::nonNull)
                .findFirst();
    }
}
