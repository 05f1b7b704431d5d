//go:build !linux

package link

import "flotilla.example/flotilla/internal/bundle"

func openSocket(*Conn, bundle.Library) (transport, error) { return nil, bundle.ErrUnsupportedSystem }
