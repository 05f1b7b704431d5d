package flotilla;

import java.io.InterruptedIOException;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.nio.channels.ClosedByInterruptException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.Comparator;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import java.util.function.Function;
import java.util.stream.Stream;

/** Converts exceptions to the errors of the protocol, and back. */
final class Errors {
    /** Differs from a CancellationException of the user's code, which is an ordinary failure. */
    static final class BranchCancelled extends CancellationException {
        private static final long serialVersionUID = 1;

        BranchCancelled() {
            super("the branch was cancelled");
        }
    }

    static final Json BRANCH_CANCELLED = Json.object("code", "branchCancelled", "message", "the branch was cancelled");
    /** What a client call gets for the failure of what it has called. */
    private static final List<ErrorCode> CALLEE_CODES = List.of(ErrorCode.FAILED, ErrorCode.REJECTED, ErrorCode.TERMINATED);
    /** What a workflow gets for its own exceptions, and a query's handler may throw again. */
    private static final List<ErrorCode> WRAPPER_CODES = List.of(ErrorCode.STEP_FAILED, ErrorCode.COMPENSATION_FAILED);
    private static final String TASK_FAILURE = "TaskFailure";
    private static final int TEXT_MAX = 16_000;
    /** The engine drops a value of more than 64 KiB, and with it the class. */
    private static final int VALUE_MAX = 60_000;
    private static final int STACK_MAX = 2_000;
    private static final int FRAMES_PER_CAUSE = 12;

    private final Values values;
    private final Map<String, ExceptionType<?>> byName = new HashMap<>();
    private final Map<Class<?>, ExceptionType<?>> byClass = new HashMap<>();

    Errors(Values values, List<Definition> definitions) {
        for (Definition definition : definitions) {
            if (definition instanceof ExceptionType<?> type) {
                Check.that(byName.put(type.name(), type) == null, "two exception types are named " + type.name());
                byClass.put(type.type, type);
            }
        }
        this.values = byClass.isEmpty() ? values : values.inside(this);
    }

    boolean covers(Class<?> type) {
        return !FlotillaException.class.isAssignableFrom(type) && byClass.keySet().stream().anyMatch(base -> base.isAssignableFrom(type));
    }

    Json recordWithCauses(Throwable error) {
        ExceptionType<?> type = typeOf(error);
        return Json.object("type", type.name(), "value", withCauses(value(type, error, false), type, error));
    }

    Json describe(Throwable error) {
        if (error instanceof BranchCancelled || error instanceof Continuation) return BRANCH_CANCELLED;
        ExceptionType<?> registered = byClass.get(error.getClass());
        String simple = error.getClass().getSimpleName();
        String name = registered != null ? registered.name() : simple.isEmpty() ? error.getClass().getName() : simple;
        Json description = Json.object("type", name, "message", message(error));
        if (error instanceof FlotillaException own) return description.with("code", own.code().wireName());
        return withValue(description, name, error);
    }

    /** Describes a callee's failure as the work's own, because the library keeps only the message beside a code. */
    Json ofWork(Throwable error) {
        if (error instanceof FlotillaException own
                && (CALLEE_CODES.contains(own.code()) || WRAPPER_CODES.contains(own.code()) && own.getCause() != null)) {
            String name = recordedName(own.code());
            return withValue(Json.object("type", name, "message", message(error)), name, error);
        }
        return describe(error);
    }

    /** Describes the outermost registered exception of a chain if the library's copy differs, and else returns null. */
    Json changedCause(Throwable error, Json ofLibrary) {
        Json now = describeRegistered(error);
        return now == null || now.equals(describeRegistered(restore(ofLibrary))) ? null : now;
    }

    private Json describeRegistered(Throwable error) {
        return chain(error).stream().filter(link -> typeOf(link) != null).findFirst().map(this::describe)
                .filter(description -> !description.get("value").isNull()).orElse(null);
    }

    private static String recordedName(ErrorCode code) {
        return "WorkflowError." + code.wireName();
    }

    /** Adds the outermost registered exception of the chain, the failure of a task, or else an SQLException. */
    private Json withValue(Json description, String name, Throwable error) {
        for (Throwable link : chain(error)) {
            ExceptionType<?> type = typeOf(link);
            if (type == null && link instanceof TaskFailure task) {
                return description.with("value", Json.object("$base", TASK_FAILURE, "type", task.type(), "message", message(task)));
            }
            if (type == null) continue;
            try {
                Json value = value(type, link, link != error);
                // A value that its own type cannot decode would pause the run.
                cause(Json.object("type", name, "value", value));
                return description.with("value", withDerived(withCauses(value, type, link), type, link));
            } catch (Throwable e) {
                Log.failure("cannot encode and decode a " + type.name() + ", so only its message is recorded", e);
            }
        }
        return chain(error).stream().map(SqlErrors::value).filter(Objects::nonNull).findFirst()
                .map(value -> description.with("value", value)).orElse(description);
    }

    private ExceptionType<?> typeOf(Throwable error) {
        if (error instanceof FlotillaException || error instanceof BranchCancelled) return null;
        for (Class<?> type = error.getClass(); type != null; type = type.getSuperclass()) {
            if (byClass.containsKey(type)) return byClass.get(type);
        }
        return null;
    }

    /** The members that begin with "$" say how to restore a subclass or a cause. */
    private Json value(ExceptionType<?> type, Throwable error, boolean isWrapped) {
        Json value = type.encode(error, values);
        if (isWrapped || error.getClass() != type.type) {
            value = (value.bytes()[0] == '{' ? value : Json.object("$value", value)).with("$base", type.name())
                    .with("$wrapped", isWrapped ? error.getClass().getSimpleName() : null);
        }
        if (error.getClass() != type.type) {
            value = value.with("$class", error.getClass().getName()).with("$fields",
                    within(roomBeside(value), Fields.encodable(error, Fields.of(error.getClass(), type.type), values)));
        }
        Map<String, Object> hints = Fields.hints(error, type, values);
        if (!hints.isEmpty()) value = value.with("$base", type.name()).with("$hints", Json.of(hints));
        value = within(VALUE_MAX, value);
        if (!type.hasData) value = withBaseFields(value, type, error);
        if (!type.hasData || error.getClass() != type.type) value = withMessage(value, type, error);
        return value;
    }

    /** Adds the causes that the type's function does not restore. Those that cannot be built are logged. */
    private Json withCauses(Json value, ExceptionType<?> type, Throwable error) {
        List<Throwable> links = causesOf(error);
        List<Throwable> made = causesOf(copy(value, type));
        // A function may rebuild a cause that no record can, and its program relies on that.
        boolean keepsMade = !made.isEmpty() && (links.isEmpty() || areAlike(links, made)
                || typeOf(links.get(0)) == null && links.get(0).getClass() == made.get(0).getClass()
                        && Objects.equals(recordOf(links.get(0)), recordOf(made.get(0))));
        Json result = keepsMade ? value : withRecorded(links, value, type);
        if (result == value && !made.isEmpty() && !areAlike(links, made)) {
            values.warnOnce(type.name() + " comes back with the cause that its function or constructor sets, which differs"
                    + " from the real one; register the classes of its causes, or keep what you need of them in a field");
        }
        return result;
    }

    private Json withRecorded(List<Throwable> links, Json value, ExceptionType<?> type) {
        List<Json> causes = new ArrayList<>();
        for (Throwable link : links) {
            Json recorded = recordOf(link);
            try {
                if (recorded != null) {
                    causes.add(recorded);
                    Json object = value.bytes()[0] == '{' ? value : Json.object("$value", value);
                    Json larger = annexed(object, type, "$causes", Json.of(causes));
                    if (larger != object && chain(copy(larger, type)).size() > causes.size()) {
                        value = larger;
                        continue;
                    }
                }
            } catch (RuntimeException e) {
                // The outer exception must still keep its class.
            }
            values.warnOnce(type.name() + " comes back without its cause, a " + link.getClass().getName() + "; "
                    + (recorded == null ? "register that class, or " : "") + "keep what you need of it in a field");
            if (recorded != null) break;
        }
        return value;
    }

    private static List<Throwable> causesOf(Throwable error) {
        return chain(error).stream().distinct().skip(1).toList();
    }

    private boolean areAlike(List<Throwable> links, List<Throwable> others) {
        Function<Throwable, Object> facts = link -> Arrays.asList(link.getClass(), message(link), recordOf(link));
        return links.stream().map(facts).toList().equals(others.stream().map(facts).toList());
    }

    /** Returns null for a cause that cannot be recorded. */
    private Json recordOf(Throwable link) {
        ExceptionType<?> type = typeOf(link);
        try {
            Json value = type == null ? SqlErrors.value(link) : withDerived(value(type, link, false), type, link);
            return value == null ? null : Json.object("type", type == null ? SqlErrors.NAME : type.name(), "value", value);
        } catch (RuntimeException e) {
            return null;
        }
    }

    /** Links the recorded causes that this process can build. The innermost comes first, since linking may copy. */
    private RuntimeException caused(RuntimeException error, Json causes) {
        List<Throwable> links = new ArrayList<>(List.of(error));
        for (Json recorded : causes.elements()) {
            try {
                Throwable link = localCause(recorded, null);
                links.add(link != null ? link : SqlErrors.restore(recorded.get("value")));
            } catch (RuntimeException e) {
                values.warnOnce("cannot restore a cause of a " + error.getClass().getName() + "; check that it decodes");
                break;
            }
        }
        Collections.reverse(links);
        return (RuntimeException) links.stream().filter(Objects::nonNull)
                .reduce((cause, outer) -> Subclasses.withCause(outer, cause, values)).orElseThrow();
    }

    /** Adds the fields of the registered class that its function does not restore from the message. */
    private Json withBaseFields(Json value, ExceptionType<?> type, Throwable error) {
        List<Field> fields = Fields.of(type.type, RuntimeException.class);
        if (fields.isEmpty()) return value;
        Map<String, Json> lost = new LinkedHashMap<>(Fields.encodable(error, fields, values).members());
        Fields.encodable(copy(value, type), fields, values).members().forEach(lost::remove);
        return lost.isEmpty() ? value : annexed(value, type, "$baseFields", within(roomBeside(value), Json.of(lost)));
    }

    /** Adds the fields that the type's function does restore. Only other languages read them. */
    private Json withDerived(Json value, ExceptionType<?> type, Throwable error) {
        if (type.hasData) return value;
        List<Field> exposed = Fields.of(type.type, RuntimeException.class).stream().filter(Errors::isExposed).toList();
        Map<String, Json> fields = Fields.encodable(error, exposed, values).members();
        for (String name : fields.keySet()) {
            if (value.get("$baseFields").members().containsKey(name)) continue;
            Json larger = value.with("$derived", value.get("$derived").with(name, fields.get(name)));
            if (larger.bytes().length <= VALUE_MAX) value = larger;
        }
        return value;
    }

    /** A private field without a getter may be a secret from the process's environment. */
    private static boolean isExposed(Field field) {
        if (!Modifier.isPrivate(field.getModifiers())) return true;
        for (var method : field.getDeclaringClass().getMethods()) {
            for (String prefix : List.of("", "get", "is")) {
                if (method.getName().equalsIgnoreCase(prefix + field.getName())) return true;
            }
        }
        return false;
    }

    /** Adds the stored message, if a constructor or getMessage would add its text a second time. */
    private Json withMessage(Json value, ExceptionType<?> type, Throwable error) {
        if (message(copy(value, type)).equals(message(error))) return value;
        return annexed(value, type, "$message", Json.object("text", Subclasses.storedMessage(error)));
    }

    private RuntimeException copy(Json value, ExceptionType<?> type) {
        return cause(Json.object("type", type.name(), "value", value));
    }

    private static Json annexed(Json value, ExceptionType<?> type, String name, Json member) {
        Json larger = value.with("$base", type.name()).with(name, member);
        return larger.bytes().length <= VALUE_MAX ? larger : value;
    }

    /** Leaves room for a second copy of the message. */
    private static int roomBeside(Json value) {
        return Math.max(VALUE_MAX / 2, VALUE_MAX - 2 * value.bytes().length - 1_000);
    }

    /** Drops the largest members until the rest fits. */
    private Json within(int size, Json object) {
        while (object.bytes().length > size && !object.members().isEmpty()) {
            String largest = Collections.max(object.members().entrySet(),
                    Comparator.comparingInt(member -> member.getValue().bytes().length)).getKey();
            values.warnOnce("the member " + largest + " of an exception is too large to be recorded");
            object = object.with(largest, null);
        }
        return object;
    }

    /** Describes an exception that leaves a scope of a workflow function. */
    Json thrown(Throwable error, boolean isCancellation, boolean mayPause) {
        Json description = isCancellation
                ? Json.object("code", ErrorCode.CANCELLED.wireName(), "message", message(error))
                : describe(error);
        return mayPause ? description.with("stack", stack(error)) : description;
    }

    /** The first line is the library's own for this exception in THROW, so that one acceptance covers both. */
    String suspicion(Throwable bug) {
        String type = describe(bug).get("type").asText();
        return "the function has thrown " + type + ": " + message(bug) + "\n" + stack(bug);
    }

    /** Returns the innermost frames of an exception and its causes. Messages are left out, since they can be long. */
    static String stack(Throwable error) {
        var text = new StringBuilder();
        try {
            for (Throwable link : chain(error)) {
                text.append(text.isEmpty() ? "" : "\nCaused by: ").append(link.getClass().getName());
                Arrays.stream(link.getStackTrace()).limit(FRAMES_PER_CAUSE)
                        .forEach(frame -> text.append("\n\tat ").append(frame));
            }
        } catch (Throwable e) {
            // An overridden getStackTrace has failed, so the stack ends here.
        }
        return text.length() <= STACK_MAX ? text.toString()
                : text.substring(0, Math.max(0, text.lastIndexOf("\n", STACK_MAX)));
    }

    static String message(Throwable error) {
        try {
            String message = Objects.requireNonNullElse(error.getMessage(), "");
            return message.length() > TEXT_MAX ? message.substring(0, TEXT_MAX) : message;
        } catch (Throwable e) {
            return "";
        }
    }

    /** Runs the user's code for registered types. If that fails, the result has only the type and the message. */
    RuntimeException restore(Json error) {
        try {
            return restoreExactly(error);
        } catch (FlotillaException e) {
            Log.failure("cannot restore a recorded exception", e);
            return plain(error);
        }
    }

    /** Like {@link #restore}, but throws if the value of a registered type does not decode. */
    RuntimeException restoreExactly(Json error) {
        if ("branchCancelled".equals(error.get("code").asText())) return new BranchCancelled();
        Json recorded = error.get("failure").get("cause");
        boolean hasItsMessage = error.get("failure").get("type").equals(recorded.get("type"))
                && recorded.get("value").get("$wrapped").isNull();
        RuntimeException cause = localCause(recorded, hasItsMessage ? error.get("failure").get("message").asText() : null);
        boolean isThrown = error.get("isOwn").isTrue() && recorded.get("value").get("$wrapped").isNull();
        return cause != null && isThrown ? cause : exception(error, cause == null ? ownCause(error) : cause);
    }

    /** Returns the name under which a step's exception was recorded if this code lacks it, and otherwise null. */
    String unknownType(Json error) {
        Json cause = error.get("failure").get("cause");
        String name = baseName(cause);
        boolean isKnown = byName.containsKey(name) || "WorkflowError".equals(name) || TASK_FAILURE.equals(name)
                || SqlErrors.NAME.equals(name);
        return cause.get("value").isNull() || isKnown ? null : name;
    }

    private static String baseName(Json cause) {
        Json base = cause.get("value").get("$base");
        return (base.isNull() ? cause.get("type") : base).asText();
    }

    /** Returns the recorded members of a step's exception and those of its copy, or null if there is nothing to compare. */
    Json withCopy(Json error) {
        try {
            Json cause = error.get("failure").get("cause");
            RuntimeException copy = cause(cause);
            if (copy == null) return null;
            ExceptionType<?> type = typeOf(copy);
            Map<String, Json> recorded = new LinkedHashMap<>(cause.get("value").members());
            recorded.keySet().removeIf(name -> name.startsWith("$"));
            Map<String, Json> decoded = new LinkedHashMap<>(type.encode(copy, values).members());
            for (String annex : List.of("$fields", "$baseFields")) recorded.putAll(cause.get("value").get(annex).members());
            boolean hasBaseFields = !cause.get("value").get("$baseFields").isNull();
            List<Field> fields = Fields.of(copy.getClass(), hasBaseFields ? RuntimeException.class : type.type);
            decoded.putAll(Fields.encodable(copy, fields, values).members());
            return decoded.equals(recorded) ? null : Json.of(List.of(Json.of(recorded), Json.of(decoded)));
        } catch (RuntimeException e) {
            // Restoring the exception reports that.
            return null;
        }
    }

    static FlotillaException plain(Json error) {
        return exception(error, null);
    }

    /** Returns an SQLException, the failure of a task, or the error with which Flotilla has ended a step's last attempt. */
    private static Throwable ownCause(Json error) {
        Json failure = error.get("failure");
        Json value = failure.get("cause").get("value");
        Throwable sql = SqlErrors.restore(value);
        if (sql != null) return sql;
        if (TASK_FAILURE.equals(baseName(failure.get("cause"))) && !value.get("type").isNull()) {
            return new TaskFailure(value.get("type").asText(), value.get("message").asText());
        }
        if (!ErrorCode.STEP_FAILED.wireName().equals(error.get("code").asText())) return null;
        return Stream.of(ErrorCode.STEP_TIMED_OUT, ErrorCode.UNENCODABLE, ErrorCode.RESULT_TOO_LARGE)
                .filter(code -> recordedName(code).equals(failure.get("type").asText())).findAny()
                .map(code -> new FlotillaException(code, failure.get("message").asText())).orElse(null);
    }

    /** Restores an exception that any language may have recorded. */
    private RuntimeException localCause(Json cause, String message) {
        ExceptionType<?> type = byName.get(baseName(cause));
        if (type == null || type.hasData || cause.get("value").isNull()) return cause(cause);
        return copy(ForeignErrors.localized(cause.get("value"), message, type, values), type);
    }

    RuntimeException cause(Json cause) {
        Json value = cause.get("value");
        boolean isMarked = !value.get("$base").isNull();
        ExceptionType<?> type = byName.get(baseName(cause));
        if (type == null) return null;
        try {
            Json data = value;
            for (String name : value.members().keySet()) data = isMarked && name.startsWith("$") ? data.with(name, null) : data;
            RuntimeException base = type.decode(isMarked ? value.members().getOrDefault("$value", data) : data, values);
            return isMarked ? caused(Subclasses.extend(base, type.type, value, values), value.get("$causes")) : base;
        } catch (Throwable e) {
            // Only its message was recorded.
            if (cause.get("value").isNull()) return null;
            throw new FlotillaException(
                    ErrorCode.UNDECODABLE_RESULT, "the value is not a " + type.name() + ": " + message(e), e);
        }
    }

    private static FlotillaException exception(Json error, Throwable cause) {
        ErrorCode code = ErrorCode.parse(error.get("code").asText());
        String message = error.get("message").asText();
        Json json = error.get("failure");
        Failure failure = json.isNull() ? null : new Failure(json.get("type").asText(), json.get("message").asText());
        for (ErrorCode callee : CALLEE_CODES) {
            if (error.get("isOwn").isTrue() && recordedName(callee).equals(json.get("type").asText())) {
                return new StepFailedException(callee, failure.message(), failure, cause);
            }
        }
        return switch (code) {
            case STEP_FAILED -> new StepFailedException(code, message, failure, cause);
            case CANCELLED -> new RunCancelledException(message);
            default -> new FlotillaException(code, message, failure, cause, error.get("hasAlreadyRun").isTrue());
        };
    }

    /** Returns an exception and its causes, which may form a cycle. */
    static List<Throwable> chain(Throwable error) {
        List<Throwable> chain = new ArrayList<>();
        try {
            for (Throwable link = error; link != null && chain.size() < 32; link = link.getCause()) chain.add(link);
        } catch (Throwable e) {
            // An overridden getCause has failed, so the chain ends here.
        }
        return chain;
    }

    /** Removes the wrappers that futures put around an exception. */
    static Throwable unwrap(Throwable error) {
        for (Throwable link : chain(error)) {
            if (!(link instanceof CompletionException || link instanceof ExecutionException)) return link;
        }
        return error;
    }

    static boolean isInterruption(Throwable error) {
        return chain(error).stream().anyMatch(link -> link instanceof InterruptedException
                || link instanceof InterruptedIOException || link instanceof ClosedByInterruptException
                || link instanceof CancellationException);
    }

    /** Throws any exception unchanged. Its identity tells the engine which step an operator's retry must redo. */
    @SuppressWarnings("unchecked")
    static <E extends Throwable> RuntimeException rethrow(Throwable error) throws E {
        throw (E) error;
    }
}
