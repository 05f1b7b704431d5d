package flotilla;

import java.io.Serializable;

/**
 * The recorded description of an exception, or of an error in another language.
 *
 * @param type the simple name of its class
 * @param message its message
 */
public record Failure(String type, String message) implements Serializable {}
