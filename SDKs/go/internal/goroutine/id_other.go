//go:build !gc || !(amd64 || arm64)

package goroutine

import "runtime"

// ID returns a nonzero number that no other live goroutine has.
func ID() (id uintptr) {
	var buffer [40]byte
	for _, digit := range buffer[len("goroutine "):runtime.Stack(buffer[:], false)] {
		if digit < '0' || digit > '9' {
			break
		}
		id = id*10 + uintptr(digit-'0')
	}
	return id
}
