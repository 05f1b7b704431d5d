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
	"strings"
	"syscall"
)

const (
	// noExec is ST_NOEXEC of statfs(2).
	noExec = 8

	partialPrefix = ".partial-"
)

// extract puts the files into a private folder in cache. It replaces files that differ, so a crash during an earlier
// extraction does no harm. Several processes may call it at once.
func extract(files fs.FS, cache, name string) (Library, error) {
	cache, err := filepath.Abs(cache)
	if err == nil {
		err = os.MkdirAll(cache, 0o700)
	}
	if err == nil {
		cache, err = filepath.EvalSymlinks(cache)
	}
	if err == nil {
		err = checkExecutable(cache)
	}
	if err != nil {
		return Library{}, err
	}
	library, err := extractTo(files, filepath.Join(cache, name))
	if err != nil {
		// Users may share a cache, and then the first one has taken the name.
		if own, err := extractTo(files, filepath.Join(cache, name+"-"+strconv.Itoa(os.Geteuid()))); err == nil {
			return own, nil
		}
	}
	return library, err
}

func extractTo(files fs.FS, path string) (Library, error) {
	isFixed := protectsEntries(filepath.Dir(path))
	if err := os.Mkdir(path, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return Library{}, err
	}
	folder, err := os.OpenFile(path, os.O_RDONLY|syscall.O_DIRECTORY|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return Library{}, err
	}
	library := Library{Path: filepath.Join(path, libraryName)}
	if isFixed {
		defer folder.Close()
		return library, fill(folder, path, files)
	}
	held := descriptorPath(folder)
	if _, err = os.Stat(held); err != nil {
		err = fmt.Errorf("another user can replace %s, and it cannot be held open without /proc: %w", path, err)
	} else if err = fill(folder, held, files); err != nil {
		err = errors.New(strings.ReplaceAll(err.Error(), held, path))
	}
	if err != nil {
		folder.Close()
		return Library{}, err
	}
	library.Folder = folder
	return library, nil
}

// checkExecutable fails if path is on a file system that forbids execution.
func checkExecutable(path string) error {
	var facts syscall.Statfs_t
	if syscall.Statfs(path, &facts) == nil && facts.Flags&noExec != 0 {
		return fmt.Errorf("%s is on a file system that is mounted noexec", path)
	}
	return nil
}

// protectsEntries reports whether no other user can rename folder, its ancestors, or this user's entries in it.
func protectsEntries(folder string) bool {
	// From the root down, because a folder can be swapped until its parent is known to be safe.
	if parent := filepath.Dir(folder); parent != folder && !protectsEntries(parent) {
		return false
	}
	info, err := os.Lstat(folder)
	return err == nil && info.IsDir() && isTrusted(info) && (!isShared(info) || info.Mode()&fs.ModeSticky != 0)
}

func isTrusted(info fs.FileInfo) bool {
	owner := info.Sys().(*syscall.Stat_t).Uid
	return owner == 0 || owner == uint32(os.Geteuid())
}

func isShared(info fs.FileInfo) bool { return info.Mode()&0o022 != 0 }

// makePrivate keeps other users from changing the folder's entries from now on.
func makePrivate(folder *os.File) error {
	info, err := folder.Stat()
	if err == nil && isTrusted(info) && isShared(info) {
		// Kubernetes makes everything in a volume writable for the pod's fsGroup when it mounts the volume.
		_ = folder.Chmod(0o700) // Some file systems ignore it, so the result is checked instead.
		info, err = folder.Stat()
	}
	switch {
	case err != nil:
		return err
	case !isTrusted(info):
		return fmt.Errorf("another user owns %s", folder.Name())
	case isShared(info):
		return fmt.Errorf("another user can change %s, and chmod does not prevent it", folder.Name())
	}
	return nil
}

// fill makes folder hold the files and nothing else that could be loaded. path must always lead to folder.
func fill(folder *os.File, path string, files fs.FS) error {
	if err := makePrivate(folder); err != nil {
		return err
	}
	present, err := folder.Readdirnames(0)
	if err != nil {
		return err
	}
	for _, name := range present {
		// The loader also looks here for the system's libraries. It never looks for hidden files, such as partial
		// ones. A foreign file stays, because another user may have given this name to a folder with data.
		if _, err := fs.Stat(files, name); err != nil && !strings.HasPrefix(name, ".") {
			return fmt.Errorf("%s holds the foreign file %q", path, name)
		}
	}
	// Each extraction holds a shared lock, so whoever gets the exclusive one knows that all partial files are stale.
	// On a file system without locks, they stay.
	lock := func(how int) error { return syscall.Flock(int(folder.Fd()), how) }
	if lock(syscall.LOCK_EX|syscall.LOCK_NB) == nil {
		removePartialFiles(path, present)
	}
	if lock(syscall.LOCK_SH) == nil {
		defer lock(syscall.LOCK_UN)
	}
	entries, err := fs.ReadDir(files, ".")
	if err != nil {
		return err
	}
	for _, entry := range entries {
		// The engine needs no subfolder.
		if target := filepath.Join(path, entry.Name()); !entry.IsDir() && !isIntact(files, entry.Name(), target) {
			if err := write(files, entry.Name(), target); err != nil {
				return err
			}
		}
	}
	return nil
}

func removePartialFiles(path string, names []string) {
	for _, name := range names {
		if strings.HasPrefix(name, partialPrefix) {
			_ = syscall.Unlink(filepath.Join(path, name)) // A file that stays only takes space.
		}
	}
}

func isIntact(files fs.FS, name, target string) bool {
	if info, err := os.Lstat(target); err != nil || info.Mode() != 0o500 || !isTrusted(info) {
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
	file, err := os.CreateTemp(filepath.Dir(target), partialPrefix)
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
