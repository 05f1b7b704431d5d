//go:build gc && (amd64 || arm64)

// Package goroutine tells goroutines apart.
package goroutine

// ID returns a nonzero number that no other live goroutine has.
//
// It is the address of the runtime's descriptor, which never moves and is not dereferenced here. Parsing
// runtime.Stack instead would cost several microseconds in every workflow call.
func ID() uintptr
