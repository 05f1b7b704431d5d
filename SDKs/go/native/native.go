//go:build linux

// Package native embeds Flotilla's engine in a program. Import it for its side effect:
//
//	import _ "flotilla.example/flotilla/native"
//
// The first Open extracts the files to a private folder in the user's cache. The repository has no binaries, so this
// module builds only in the form that scripts/go-module assembles, which adds the files for one architecture.
package native

import (
	"io/fs"

	"flotilla.example/flotilla/internal/bundle"
)

func init() {
	// The name is valid, so Sub cannot fail.
	bundle.Files, _ = fs.Sub(files, "files")
	bundle.Digest = digest
}
