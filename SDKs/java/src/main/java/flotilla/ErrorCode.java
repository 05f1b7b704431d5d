package flotilla;

/** The codes of {@link FlotillaException}. They are the same in every language. */
public enum ErrorCode {
    /** Two concurrent steps or sleeps have the same name. */
    DUPLICATE_STEP,
    /** A result, a checkpoint or an output is larger than the limit. */
    RESULT_TOO_LARGE,
    /** The name of a workflow, a step or another call is empty, is too long, or starts with "$". */
    INVALID_NAME,
    /** A value cannot be encoded as JSON. */
    UNENCODABLE,
    /** An input cannot be decoded as the type that the workflow takes. */
    UNDECODABLE_INPUT,
    /** A recorded value cannot be decoded as the requested type. */
    UNDECODABLE_RESULT,
    /** A payload was written with a codec or a key that this node does not have. */
    UNKNOWN_PAYLOAD_KEY,
    /** A recorded payload cannot be decoded with its key. */
    DAMAGED_PAYLOAD,
    /** A stored payload is missing or damaged, or the node has no payload store. */
    PAYLOAD_UNAVAILABLE,
    /** The context was used after its run had ended. */
    CONTEXT_ENDED,
    /** A step exhausted its retry policy, or threw an error that cannot be recorded as its own type. */
    STEP_FAILED,
    /** An at-most-once step had started when its owner was lost, or its attempt timed out. */
    OUTCOME_UNKNOWN,
    /** An attempt of a step exceeded a timeout of its retry policy. */
    STEP_TIMED_OUT,
    /** The run was cancelled. */
    CANCELLED,
    /** An attribute's name or value is invalid, or there are too many attributes. */
    INVALID_ATTRIBUTE,
    /** The run has too many undelivered outgoing messages, or too many children. */
    OUTBOX_FULL,
    /** An undo step failed permanently. */
    COMPENSATION_FAILED,
    /** A workflow rejected an update, an external system rejected an awakeable, or a node denied a client's request. */
    REJECTED,
    /** An input is larger than the limit. */
    INPUT_TOO_LARGE,
    /** The input is not valid JSON, or an argument is invalid. */
    INVALID_INPUT,
    /** The ID belongs to a different run, or it has already run. */
    CONFLICT,
    /** No node ever registered this type and version. */
    UNKNOWN_WORKFLOW,
    /** The run, or the requested part of it, does not exist. */
    NOT_FOUND,
    /** The state of the run, or the place of the call, does not allow the call. */
    WRONG_STATE,
    /** The run's pending messages exceed the limit on their number or size. */
    MAILBOX_FULL,
    /** The sender's previous message has not arrived. */
    MESSAGE_OUT_OF_ORDER,
    /** The workflow has no handler for a query of that name. */
    UNKNOWN_QUERY,
    /** The object has no method of that name. */
    UNKNOWN_METHOD,
    /** The awakeable was already completed with a different outcome. */
    ALREADY_COMPLETED,
    /** The pagination cursor is invalid. */
    INVALID_PAGE,
    /** The disk of the node that received the request is full. */
    DISK_FULL,
    /** The run failed. */
    FAILED,
    /** The run was terminated. */
    TERMINATED,
    /** A wait or a part of a workflow timed out. */
    TIMED_OUT,
    /** The node has too many pending requests, or uses too much memory. */
    OVERLOADED,
    /** The limit on unfinished runs has been reached. */
    TOO_MANY_WORKFLOWS,
    /** The group did not answer, so the outcome of the request is unknown. */
    UNAVAILABLE,
    /** The node is stopping or has stopped. */
    STOPPED,
    /** Two registered workflows have the same name and version. */
    DUPLICATE_WORKFLOW,
    /** The group sent an answer that this version does not recognize. */
    UNEXPECTED_ANSWER,
    /** The configuration is inconsistent, or does not fit the machine. */
    INVALID_CONFIGURATION,
    /** The data directory cannot be used. */
    DATA_UNUSABLE,
    /** No seed node answered, or the fleet rejected this node. */
    JOIN_REFUSED,
    /** The node cannot listen on an address, for example because the address is in use. */
    LISTEN_FAILED,
    /** The node is already running. */
    ALREADY_RUNNING,
    /** The fleet has no node with this ID. */
    UNKNOWN_NODE,
    /** This node has no replica of the group. */
    UNKNOWN_GROUP,
    /** No cluster has this ID, or the ID prefix is ambiguous. */
    UNKNOWN_CLUSTER,
    /** The management group rejected the request. */
    REFUSED,
    /** The SDK and the library disagree about the protocol. */
    PROTOCOL_ERROR;

    /** Returns the code as other languages and the HTTP API spell it, such as {@code stepFailed}. */
    public String wireName() {
        return Names.camelCase(this);
    }

    static ErrorCode parse(String wireName) {
        for (ErrorCode code : values()) {
            if (code.wireName().equals(wireName)) return code;
        }
        return UNEXPECTED_ANSWER;
    }
}
