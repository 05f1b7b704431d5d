// Package native embeds Flotilla's engine in a program. Import it for its side effect:
//
//	import _ "flotilla.example/flotilla/native"
//
// The first Open extracts the files to a private folder in the user's cache. The repository has no binaries, so
// scripts/go-module adds the files for Linux on one architecture. For any other platform, the package compiles and
// embeds nothing, and Open returns an error.
package native
