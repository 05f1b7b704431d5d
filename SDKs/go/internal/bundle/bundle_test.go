//go:build linux

package bundle

import (
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/fstest"
)

const stranger = 54321

var (
	content = strings.Repeat("x", 256<<10)
	files   = fstest.MapFS{libraryName: {Data: []byte(content)}, "licenses/one": {Data: []byte("text")}}
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func mentions(t *testing.T, err error, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("got the error %v, want one with %q", err, text)
		}
	}
}

func volume(t *testing.T, mode fs.FileMode) string {
	folder := t.TempDir()
	must(t, os.Chmod(folder, mode))
	return folder
}

// locate calls Locate like a new process that embeds files and has only the given variables.
func locate(t *testing.T, variables map[string]string) (Library, error) {
	for _, name := range []string{"FLOTILLA_LIBRARY", "FLOTILLA_CACHE", "HOME", "XDG_CACHE_HOME", "TMPDIR"} {
		old := os.Getenv(name)
		os.Setenv(name, variables[name])
		defer os.Setenv(name, old)
	}
	Files, Digest = files, "digest"
	defer func() { Files, Digest, extracted = nil, "", Library{} }()
	library, err := Locate()
	t.Cleanup(func() { library.Folder.Close() })
	return library, err
}

func locateIn(t *testing.T, cache string) Library {
	t.Helper()
	library, err := locate(t, map[string]string{"FLOTILLA_CACHE": cache})
	must(t, err)
	checkContent(t, library)
	return library
}

// checkContent reads the library in the way in which it is loaded.
func checkContent(t *testing.T, library Library) {
	t.Helper()
	if got, err := os.ReadFile(library.LoadPath()); err != nil || string(got) != content {
		t.Errorf("%d bytes, %v", len(got), err)
	}
}

func giveAway(t *testing.T, path string) {
	if err := os.Chown(path, stranger, stranger); err != nil {
		t.Skip("the test needs root: ", err)
	}
}

func TestConcurrentExtractionsRepairChangedFiles(t *testing.T) {
	cache := volume(t, 0o700)
	path := filepath.Join(cache, "digest", libraryName)
	for _, damaged := range []string{"", content[1:] + "y", content + "x", content[:128<<10]} {
		var group sync.WaitGroup
		for i := 0; i < 4; i++ {
			group.Add(1)
			go func() {
				defer group.Done()
				library, err := extract(files, cache, "digest")
				defer library.Folder.Close()
				if got, _ := os.ReadFile(path); err != nil || string(got) != content {
					t.Errorf("%d bytes, %v", len(got), err)
				}
			}()
		}
		group.Wait()
		must(t, os.Remove(path))
		must(t, os.WriteFile(path, []byte(damaged), 0o500))
	}
}

func TestAFolderThatNobodyElseCanRenameIsUsedByItsPath(t *testing.T) {
	for _, mode := range []fs.FileMode{0o700, 0o755, 0o777 | fs.ModeSticky} {
		cache := volume(t, mode)
		if !protectsEntries(filepath.Dir(filepath.Dir(cache))) {
			t.Skip("the temporary folder is shared")
		}
		must(t, os.Chmod(filepath.Dir(cache), 0o700))
		if locateIn(t, cache).Folder != nil {
			t.Errorf("%v: the folder is held", mode)
		}
	}
}

func TestAVolumeThatOthersCanWriteToWorksAndASwapInItHasNoEffect(t *testing.T) {
	for _, mode := range []fs.FileMode{0o777, 0o777 | fs.ModeSetgid, 0o770 | fs.ModeSetgid} {
		for _, place := range [][2]string{{"FLOTILLA_CACHE", ""}, {"FLOTILLA_CACHE", "/private"}, {"TMPDIR", ""}, {"HOME", ""}} {
			shared, link := volume(t, mode), filepath.Join(t.TempDir(), "link")
			must(t, os.Symlink(shared, link))
			library, err := locate(t, map[string]string{place[0]: link + place[1]})
			must(t, err)
			folder := filepath.Dir(library.Path)
			must(t, os.Rename(folder, folder+"-moved"))
			must(t, os.Mkdir(folder, 0o700))
			must(t, os.WriteFile(library.Path, []byte("swapped"), 0o500))
			checkContent(t, library)
		}
	}
}

func TestFilesThatBecameWritableForAGroupAreMadePrivateAgain(t *testing.T) {
	cache := volume(t, 0o775|fs.ModeSetgid)
	path := locateIn(t, cache).Path
	must(t, os.Chmod(filepath.Dir(path), 0o770|fs.ModeSetgid))
	must(t, os.Chmod(path, 0o760))
	writer, err := os.OpenFile(path, os.O_WRONLY, 0)
	must(t, err)
	defer writer.Close()

	library := locateIn(t, cache)
	_, err = writer.WriteString("changed")
	must(t, err)
	checkContent(t, library)
	if info, err := os.Stat(filepath.Dir(path)); err != nil || isShared(info) || library.Path != path {
		t.Error(info, err, library.Path)
	}
}

func TestAFolderWithAForeignFileIsNeitherUsedNorEmptied(t *testing.T) {
	cache := volume(t, 0o777)
	for i := 0; i < 2; i++ {
		must(t, os.WriteFile(filepath.Join(filepath.Dir(locateIn(t, cache).Path), "libstdc++.so.6"), nil, 0o500))
	}
	_, err := locate(t, map[string]string{"FLOTILLA_CACHE": cache})
	mentions(t, err, cache+"/digest", "libstdc++.so.6", "FLOTILLA_CACHE")
	if found, _ := filepath.Glob(cache + "/*/libstdc++.so.6"); len(found) != 2 {
		t.Error(found)
	}
}

func TestALinkInPlaceOfTheFolderIsNotFollowed(t *testing.T) {
	cache, target := volume(t, 0o777), t.TempDir()
	must(t, os.Symlink(target, cache+"/digest"))
	locateIn(t, cache)
	if entries, err := os.ReadDir(target); err != nil || len(entries) > 0 {
		t.Error(entries, err)
	}
}

func TestTheFilesAndFoldersOfAnotherUserAreNotUsed(t *testing.T) {
	cache := volume(t, 0o777|fs.ModeSticky)
	path := locateIn(t, cache).Path
	giveAway(t, path)
	if info, err := os.Stat(locateIn(t, cache).Path); err != nil || !isTrusted(info) {
		t.Error("the other user's file was kept", err)
	}
	giveAway(t, filepath.Dir(path))
	if locateIn(t, cache).Path == path {
		t.Error("the other user's folder was used")
	}
	giveAway(t, cache)
	if locateIn(t, cache).Folder == nil {
		t.Error("a folder in the other user's cache is not held")
	}
}

func TestANoexecMountIsPassedOverOrNamed(t *testing.T) {
	mount := t.TempDir()
	// The mount is private to this thread, which ends with the test.
	runtime.LockOSThread()
	err := syscall.Unshare(syscall.CLONE_NEWNS)
	if err == nil {
		err = syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, "")
	}
	if err == nil {
		err = syscall.Mount("tmpfs", mount, "tmpfs", syscall.MS_NOEXEC, "")
	}
	if err != nil {
		t.Skip("the test needs to mount: ", err)
	}
	defer syscall.Unmount(mount, syscall.MNT_DETACH)

	library, err := locate(t, map[string]string{"HOME": mount, "TMPDIR": t.TempDir()})
	if err != nil || strings.HasPrefix(library.Path, mount) {
		t.Error(library.Path, err)
	}
	for _, name := range []string{"TMPDIR", "FLOTILLA_CACHE", "FLOTILLA_LIBRARY"} {
		_, err = locate(t, map[string]string{name: mount})
		mentions(t, err, mount, "is mounted noexec")
	}
}

func TestAModuleForAnotherArchitectureIsNamed(t *testing.T) {
	t.Setenv("FLOTILLA_LIBRARY", "")
	Architecture = "other"
	defer func() { Architecture = "" }()
	_, err := Locate()
	mentions(t, err, "library for linux/other", "built for linux/"+runtime.GOARCH)
}

func TestAPartialFileIsRemovedUnlessAnExtractionIsUnderWay(t *testing.T) {
	cache := volume(t, 0o700)
	path := filepath.Dir(locateIn(t, cache).Path)
	partial, other := filepath.Join(path, ".partial-123"), filepath.Join(path, ".other")
	must(t, os.WriteFile(partial, []byte("x"), 0o600))
	must(t, os.WriteFile(other, []byte("x"), 0o600))

	extracting, err := os.Open(path)
	must(t, err)
	must(t, syscall.Flock(int(extracting.Fd()), syscall.LOCK_SH))
	locateIn(t, cache)
	_, err = os.Stat(partial)
	must(t, err)

	must(t, extracting.Close())
	locateIn(t, cache)
	_, err = os.Stat(partial)
	mentions(t, err, "no such file")
	_, err = os.Stat(other)
	must(t, err)
}
