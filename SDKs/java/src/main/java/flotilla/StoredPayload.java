package flotilla;

/**
 * A reference to bytes in the payload store.
 *
 * @param name their name in the store
 * @param size their number
 * @param isEncoded whether the node has compressed or encrypted them
 */
public record StoredPayload(String name, long size, boolean isEncoded) {
    static StoredPayload of(Json json) {
        return new StoredPayload(json.get("name").asText(), json.get("size").asLong(), json.get("isEncoded").isTrue());
    }

    Json json() {
        return Json.object("name", name, "size", size, "isEncoded", isEncoded);
    }
}
