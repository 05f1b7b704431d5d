package flotilla;

import java.util.List;

/**
 * A ready instance of a service.
 *
 * @param instance its number
 * @param node the ID of its node
 * @param address the address that it has announced
 */
public record Endpoint(long instance, long node, String address) {
    static List<Endpoint> list(Json endpoints) {
        return endpoints.elements().stream().map(json -> new Endpoint(
                json.get("instance").asLong(), json.get("node").asLong(), json.get("address").asText())).toList();
    }
}
