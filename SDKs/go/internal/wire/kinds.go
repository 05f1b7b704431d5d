package wire

// The kinds of frames, as in flotilla.h.
const (
	Hello         Kind = 1
	Stop          Kind = 2
	Request       Kind = 3
	Withdraw      Kind = 4
	Done          Kind = 5
	Failed        Kind = 6
	Idle          Kind = 7
	Cancel        Kind = 10
	Exit          Kind = 11
	Throw         Kind = 12
	Mismatch      Kind = 13
	Found         Kind = 14
	Checked       Kind = 15
	Undo          Kind = 16
	Answers       Kind = 17
	Step          Kind = 20
	Sleep         Kind = 21
	Timer         Kind = 22
	Now           Kind = 23
	Random        Kind = 24
	UUID          Kind = 25
	IsCancelled   Kind = 26
	Patched       Kind = 27
	Checkpoint    Kind = 28
	Latest        Kind = 29
	Emit          Kind = 30
	SetAttributes Kind = 31
	Attributes    Kind = 32
	Receive       Kind = 33
	ReceiveUpdate Kind = 34
	Reply         Kind = 35
	Reject        Kind = 36
	Awakeable     Kind = 37
	Child         Kind = 38
	Await         Kind = 39
	Signal        Kind = 40
	CallObject    Kind = 41
	Task          Kind = 42
	Graph         Kind = 43
	Condition     Kind = 44
	ContinueAsNew Kind = 45
	FixInput      Kind = 46
	Branch        Kind = 50
	Timeout       Kind = 51
	Shield        Kind = 52
	Compensating  Kind = 53
	Map           Kind = 54
	Heartbeat     Kind = 60
	Store         Kind = 61
	Load          Kind = 62
	ServiceReady  Kind = 63
	Endpoints     Kind = 64
	Report        Kind = 65
	ServiceLog    Kind = 66
	Queued        Kind = 67
	Started       Kind = 68
	Ready         Kind = 100
	Log           Kind = 101
	Closed        Kind = 102
	Response      Kind = 103
	Refusal       Kind = 104
	Begin         Kind = 110
	Turn          Kind = 111
	Over          Kind = 112
	Cancelling    Kind = 113
	Value         Kind = 120
	Failure       Kind = 121
	Rethrow       Kind = 122
	Enter         Kind = 123
	Abandon       Kind = 124
	Check         Kind = 125
	Attempt       Kind = 130
	Query         Kind = 131
	Invoke        Kind = 132
	Instance      Kind = 133
	Abort         Kind = 134
	Recall        Kind = 135
)

// The flags of frames, as in flotilla.h.
const (
	Heard          Flags = 1
	Replaying      Flags = 2
	Unchanged      Flags = 4
	Permanent      Flags = 8
	MayBeDuplicate Flags = 16
	RunCancelled   Flags = 32
	TimedOut       Flags = 64
	Idempotent     Flags = 128
	Joins          Flags = 256
	Compare        Flags = 512
	Inexact        Flags = 1024
	Unstarted      Flags = 2048
)
