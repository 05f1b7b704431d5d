//go:build !linux || !cgo

package link

import (
	"errors"

	"flotilla.example/flotilla/internal/bundle"
)

func canLoad() bool { return false }

func openLibrary(*Conn, bundle.Library) (transport, error) {
	return nil, errors.New("this program cannot load a shared library")
}
