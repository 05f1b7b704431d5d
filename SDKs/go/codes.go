package flotilla

// Code classifies an Error. Each code is also a target for errors.Is.
type Code string

// Error returns the code's name, which is the same in every language.
func (c Code) Error() string { return string(c) }

// The codes of errors.
const (
	// ErrDuplicateStep: two concurrent steps or sleeps have the same name.
	ErrDuplicateStep Code = "duplicateStep"
	// ErrResultTooLarge: a result, a checkpoint or an output is larger than the limit.
	ErrResultTooLarge Code = "resultTooLarge"
	// ErrInvalidName: a name is empty, is too long, or starts with "$".
	ErrInvalidName Code = "invalidName"
	// ErrUnencodable: a value cannot be encoded as JSON.
	ErrUnencodable Code = "unencodable"
	// ErrUndecodableInput: an input cannot be decoded as the type that the workflow takes.
	ErrUndecodableInput Code = "undecodableInput"
	// ErrUndecodableResult: a value cannot be decoded as the requested type.
	ErrUndecodableResult Code = "undecodableResult"
	// ErrUnknownPayloadKey: a payload was written with a codec or a key that this node does not have.
	ErrUnknownPayloadKey Code = "unknownPayloadKey"
	// ErrDamagedPayload: a recorded payload cannot be decoded with its key.
	ErrDamagedPayload Code = "damagedPayload"
	// ErrPayloadUnavailable: a stored payload is missing or damaged, or the node has no payload store.
	ErrPayloadUnavailable Code = "payloadUnavailable"
	// ErrContextEnded: a context was used after its execution or attempt had ended.
	ErrContextEnded Code = "contextEnded"
	// ErrStepFailed: a step returned an error, or exhausted its retry policy.
	ErrStepFailed Code = "stepFailed"
	// ErrOutcomeUnknown: an at-most-once step was interrupted, and may have had its effect.
	ErrOutcomeUnknown Code = "outcomeUnknown"
	// ErrStepTimedOut: an attempt of a step exceeded a timeout of its retry policy.
	ErrStepTimedOut Code = "stepTimedOut"
	// ErrCancelled: the run was cancelled. Each branch gets this error once, and its later calls are cleanup.
	ErrCancelled Code = "cancelled"
	// ErrInvalidAttribute: an attribute's name or value is invalid, or there are too many attributes.
	ErrInvalidAttribute Code = "invalidAttribute"
	// ErrOutboxFull: the run has too many undelivered outgoing messages, or too many children.
	ErrOutboxFull Code = "outboxFull"
	// ErrCompensationFailed: an undo step failed permanently.
	ErrCompensationFailed Code = "compensationFailed"
	// ErrRejected: an update, an awakeable or a request was rejected, or a query or a method returned an error.
	ErrRejected Code = "rejected"
	// ErrInputTooLarge: an input is larger than the limit.
	ErrInputTooLarge Code = "inputTooLarge"
	// ErrInvalidInput: the input is not valid JSON, or an argument is invalid.
	ErrInvalidInput Code = "invalidInput"
	// ErrConflict: the ID belongs to a different run, or has already run.
	ErrConflict Code = "conflict"
	// ErrUnknownWorkflow: no node ever registered this type and version.
	ErrUnknownWorkflow Code = "unknownWorkflow"
	// ErrNotFound: the run, or the requested part of it, does not exist.
	ErrNotFound Code = "notFound"
	// ErrWrongState: the call is not allowed here, or in the current state of the run.
	ErrWrongState Code = "wrongState"
	// ErrMailboxFull: the run's pending messages exceed the limit on their number or size.
	ErrMailboxFull Code = "mailboxFull"
	// ErrMessageOutOfOrder: the sender's previous message has not arrived.
	ErrMessageOutOfOrder Code = "messageOutOfOrder"
	// ErrUnknownQuery: the workflow has no handler for a query of that name.
	ErrUnknownQuery Code = "unknownQuery"
	// ErrUnknownMethod: the object has no method of that name.
	ErrUnknownMethod Code = "unknownMethod"
	// ErrAlreadyCompleted: the awakeable was already completed with a different outcome.
	ErrAlreadyCompleted Code = "alreadyCompleted"
	// ErrInvalidPage: the pagination cursor is invalid.
	ErrInvalidPage Code = "invalidPage"
	// ErrDiskFull: the disk of the node that received the request is full.
	ErrDiskFull Code = "diskFull"
	// ErrFailed: the run failed.
	ErrFailed Code = "failed"
	// ErrTerminated: the run was terminated.
	ErrTerminated Code = "terminated"
	// ErrTimedOut: a wait or a Timeout scope has expired.
	ErrTimedOut Code = "timedOut"
	// ErrOverloaded: the node has too many pending requests, or uses too much memory.
	ErrOverloaded Code = "overloaded"
	// ErrTooManyWorkflows: the limit on unfinished runs has been reached.
	ErrTooManyWorkflows Code = "tooManyWorkflows"
	// ErrUnavailable: the group did not answer, so the outcome of the request is unknown.
	ErrUnavailable Code = "unavailable"
	// ErrStopped: the node is stopping or has stopped.
	ErrStopped Code = "stopped"
	// ErrDuplicateWorkflow: two registered workflows have the same name and version.
	ErrDuplicateWorkflow Code = "duplicateWorkflow"
	// ErrUnexpectedAnswer: the group sent an answer that this version does not recognize.
	ErrUnexpectedAnswer Code = "unexpectedAnswer"
	// ErrInvalidConfiguration: the configuration is inconsistent, or does not fit the machine.
	ErrInvalidConfiguration Code = "invalidConfiguration"
	// ErrDataUnusable: the data directory cannot be used.
	ErrDataUnusable Code = "dataUnusable"
	// ErrJoinRefused: no seed node answered, or the fleet rejected this node.
	ErrJoinRefused Code = "joinRefused"
	// ErrListenFailed: the node cannot listen on an address, for example because the address is in use.
	ErrListenFailed Code = "listenFailed"
	// ErrAlreadyRunning: the node is already running.
	ErrAlreadyRunning Code = "alreadyRunning"
	// ErrUnknownNode: the fleet has no node with this ID.
	ErrUnknownNode Code = "unknownNode"
	// ErrUnknownGroup: this node has no replica of the group.
	ErrUnknownGroup Code = "unknownGroup"
	// ErrUnknownCluster: no cluster has this ID, or the ID prefix is ambiguous.
	ErrUnknownCluster Code = "unknownCluster"
	// ErrRefused: the management group rejected the request.
	ErrRefused Code = "refused"
	// ErrProtocolError: the SDK and the library do not understand each other.
	ErrProtocolError Code = "protocolError"
)
