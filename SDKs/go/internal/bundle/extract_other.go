//go:build !linux

package bundle

import "io/fs"

func extract(fs.FS, string, string) (Library, error) { return Library{}, ErrUnsupportedSystem }

func checkExecutable(string) error { return ErrUnsupportedSystem }
