//go:build !cgo

package link

// Without cgo, a program cannot load a shared library.
func openLibrary(conn *Conn, path string) (transport, error) { return openSocket(conn, path) }
