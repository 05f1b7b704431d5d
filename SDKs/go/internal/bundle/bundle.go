// Package bundle finds libflotilla.so, and extracts it if the program embeds it.
package bundle

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
)

var (
	// Files is the library's folder. The native module sets it during initialization.
	Files fs.FS
	// Digest identifies the content of Files.
	Digest string

	mutex     sync.Mutex
	extracted string
)

// Library returns the path of the library. The flotilla command is in the same folder.
func Library() (string, error) {
	if path := os.Getenv("FLOTILLA_LIBRARY"); path != "" {
		return filepath.Abs(path)
	}
	if Files == nil {
		return "", errors.New(`this program has no native library: import _ "flotilla.example/flotilla/native", ` +
			"or set FLOTILLA_LIBRARY to the path of libflotilla.so")
	}
	mutex.Lock()
	defer mutex.Unlock()
	var problems string
	for _, cache := range caches() {
		if extracted != "" {
			break
		}
		folder, err := Extract(Files, filepath.Join(cache, Digest))
		if err != nil {
			problems += err.Error() + "; "
		}
		extracted = folder
	}
	if extracted == "" {
		return "", fmt.Errorf("cannot extract the native library: %sset FLOTILLA_CACHE to a private folder", problems)
	}
	return filepath.Join(extracted, "libflotilla.so"), nil
}

func caches() []string {
	if folder := os.Getenv("FLOTILLA_CACHE"); folder != "" {
		return []string{folder}
	}
	// Service accounts often have no writable home.
	temporary := filepath.Join(os.TempDir(), "flotilla-"+strconv.Itoa(os.Geteuid()))
	if folder, err := os.UserCacheDir(); err == nil {
		return []string{filepath.Join(folder, "flotilla"), temporary}
	}
	return []string{temporary}
}

// Extract makes folder hold the given files, and returns its real path. It replaces files that differ, so a crash
// during an earlier extraction does no harm. Several processes may call it at once.
func Extract(files fs.FS, folder string) (string, error) {
	folder, err := filepath.Abs(folder)
	if err == nil {
		err = os.MkdirAll(folder, 0o700)
	}
	if err == nil {
		folder, err = filepath.EvalSymlinks(folder)
	}
	if err == nil {
		err = checkPrivate(folder)
	}
	if err != nil {
		return "", err
	}
	err = fs.WalkDir(files, ".", func(name string, entry fs.DirEntry, err error) error {
		target := filepath.Join(folder, name)
		switch {
		case err != nil:
			return err
		case entry.IsDir():
			return os.MkdirAll(target, 0o700)
		case isIntact(files, name, target):
			return nil
		}
		return write(files, name, target)
	})
	if err != nil {
		return "", err
	}
	return folder, nil
}

// checkPrivate fails if another user could replace the code in folder.
func checkPrivate(folder string) error {
	for path := folder; ; path = filepath.Dir(path) {
		info, err := os.Lstat(path)
		if err != nil {
			return err
		}
		owner, mode := int(info.Sys().(*syscall.Stat_t).Uid), info.Mode()
		isShared := mode&0o002 != 0 && mode&fs.ModeSticky == 0 || path == folder && mode&0o022 != 0
		if isShared || owner != 0 && owner != os.Geteuid() {
			return fmt.Errorf("another user can change %s", path)
		}
		if path == filepath.Dir(path) {
			return nil
		}
	}
}

func isIntact(files fs.FS, name, target string) bool {
	if info, err := os.Lstat(target); err != nil || info.Mode() != 0o500 {
		return false
	}
	wanted, err := files.Open(name)
	if err != nil {
		return false
	}
	defer wanted.Close()
	found, err := os.Open(target)
	if err != nil {
		return false
	}
	defer found.Close()
	one, other := make([]byte, 128<<10), make([]byte, 128<<10)
	for {
		n, end := io.ReadFull(wanted, one)
		m, _ := io.ReadFull(found, other)
		if isEqual := bytes.Equal(one[:n], other[:m]); !isEqual || end != nil {
			return isEqual
		}
	}
}

func write(files fs.FS, name, target string) error {
	source, err := files.Open(name)
	if err != nil {
		return err
	}
	defer source.Close()
	// A child that is forked meanwhile would hold the file open for writing, and it could not be executed.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	file, err := os.CreateTemp(filepath.Dir(target), ".partial-")
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())
	if _, err = io.Copy(file, source); err == nil {
		err = file.Chmod(0o500)
	}
	if closing := file.Close(); err == nil {
		err = closing
	}
	if err != nil {
		return err
	}
	return os.Rename(file.Name(), target)
}
