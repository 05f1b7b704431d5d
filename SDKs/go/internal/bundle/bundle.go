// Package bundle finds libflotilla.so, and extracts it if the program embeds it.
package bundle

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"sync"
)

const libraryName = "libflotilla.so"

// ErrUnsupportedSystem means that there is no library for this operating system.
var ErrUnsupportedSystem = errors.New("Flotilla runs only on Linux")

// The native module sets these during initialization.
var (
	// Files is the library's folder. It is nil if the module is for another platform.
	Files fs.FS
	// Digest identifies the content of Files.
	Digest string
	// Architecture is the GOARCH that the module is for.
	Architecture string
)

var (
	// System is a variable so that tests can pretend to run elsewhere.
	System = runtime.GOOS

	mutex     sync.Mutex
	extracted Library
)

// Library says where the library is. The flotilla command is in the same folder.
type Library struct {
	Path string
	// Folder is set if another user could put something else at Path. Code must then be loaded through this
	// descriptor only. It stays open until the program ends.
	Folder *os.File
}

// LoadPath returns the path for dlopen in this process. The loader does not resolve its links, so the library finds
// RocksDB through the descriptor too.
func (l Library) LoadPath() string {
	if l.Folder == nil {
		return l.Path
	}
	return filepath.Join(descriptorPath(l.Folder), libraryName)
}

func descriptorPath(file *os.File) string { return fmt.Sprint("/proc/self/fd/", file.Fd()) }

// Locate returns the library that FLOTILLA_LIBRARY names, or else extracts the embedded one.
func Locate() (Library, error) {
	if System != "linux" {
		return Library{}, fmt.Errorf("%w, and this program is built for %s; build it with GOOS=linux, "+
			"and run it in a container or a virtual machine", ErrUnsupportedSystem, System)
	}
	if path := os.Getenv("FLOTILLA_LIBRARY"); path != "" {
		if err := checkExecutable(path); err != nil {
			return Library{}, fmt.Errorf("%w; move its folder to another one, and set FLOTILLA_LIBRARY to match", err)
		}
		path, err := filepath.Abs(path)
		return Library{Path: path}, err
	}
	if Files == nil && Architecture != "" {
		return Library{}, fmt.Errorf("the module flotilla.example/flotilla/native has the library for linux/%s, and "+
			"this program is built for linux/%[2]s; use modules that were assembled on %[2]s, or set FLOTILLA_LIBRARY "+
			"to a libflotilla.so for %[2]s", Architecture, runtime.GOARCH)
	}
	if Files == nil {
		return Library{}, errors.New(`this program has no native library: import _ "flotilla.example/flotilla/native", ` +
			"or set FLOTILLA_LIBRARY to the path of libflotilla.so")
	}
	mutex.Lock()
	defer mutex.Unlock()
	if extracted.Path != "" {
		return extracted, nil
	}
	var problems string
	for _, cache := range caches() {
		library, err := extract(Files, cache, Digest)
		if err == nil {
			extracted = library
			return library, nil
		}
		problems += err.Error() + "; "
	}
	return Library{}, fmt.Errorf("cannot extract the native library: %sset FLOTILLA_CACHE to another folder that this "+
		"user can write to, on a file system with free space and Unix permissions that is not mounted noexec, "+
		"or set FLOTILLA_LIBRARY to an installed libflotilla.so", problems)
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
