// Package hook gives the test kit what package flotilla does not export.
package hook

import "context"

var (
	// Open opens a *flotilla.Client with a flotilla.Config, further options of HELLO and a []flotilla.Definition.
	Open func(ctx context.Context, config any, hello map[string]any, definitions any) (any, error)
	// DescribeError returns an error as the library takes it.
	DescribeError func(error) []byte
	// Source returns the file and line of a workflow's function, or "" for a definition without one.
	Source func(definition any) string
	// NoteFailedRun tells a replayer, which is a *flotilla.Client, that the history of a run ends with a failure.
	NoteFailedRun func(replayer any, runID, failureType, message string)
)
