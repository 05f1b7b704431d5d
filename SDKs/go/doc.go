// Package flotilla runs durable workflows inside a Go program, without a server or a database.
//
// A workflow is a function whose steps are recorded. If the process dies, the function is replayed from its records,
// here or on another node, and continues after its last recorded step.
//
// Define workflows with [NewWorkflow], and run them on a node from [Open]. Inside a workflow, do all I/O in [Step] or
// [Do]. Use [Go] and [First] instead of the go and select statements, [Sleep] and [Now] instead of package time, and
// [MapEntries] or sorted keys instead of ranging over a map. All values pass through encoding/json, and one that
// would come back changed is refused.
//
// Before you change a workflow that has open runs, see [Patched], [Workflow.Strict] and flotillatest.CheckDeploy.
//
// The engine is a native library. Embed it in your program with
//
//	import _ "flotilla.example/flotilla/native"
//
// or name its file in the environment variable FLOTILLA_LIBRARY. It needs Linux with glibc.
//
// Package flotillatest runs workflows in virtual time, with crashes and failing steps.
package flotilla
