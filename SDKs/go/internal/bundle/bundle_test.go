package bundle

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/fstest"
)

var files = fstest.MapFS{"library": {Data: []byte(strings.Repeat("x", 256<<10))}, "licenses/one": {Data: []byte("text")}}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestConcurrentExtractionsRepairChangedFiles(t *testing.T) {
	folder, want := filepath.Join(t.TempDir(), "cache"), string(files["library"].Data)
	library := filepath.Join(folder, "library")
	for _, damaged := range []string{"", want[1:] + "y", want + "x", want[:128<<10]} {
		var group sync.WaitGroup
		for i := 0; i < 4; i++ {
			group.Add(1)
			go func() {
				defer group.Done()
				_, err := Extract(files, folder)
				if got, _ := os.ReadFile(library); err != nil || string(got) != want {
					t.Errorf("%d bytes, %v", len(got), err)
				}
			}()
		}
		group.Wait()
		must(t, os.Remove(library))
		must(t, os.WriteFile(library, []byte(damaged), 0o500))
	}
}

func TestAFolderThatOthersCanChangeIsRefused(t *testing.T) {
	shared := t.TempDir()
	must(t, os.Chmod(shared, 0o777))
	link := filepath.Join(t.TempDir(), "link")
	must(t, os.Symlink(shared, link))
	for _, folder := range []string{shared, filepath.Join(shared, "inner"), link} {
		if _, err := Extract(files, folder); err == nil || !strings.Contains(err.Error(), "another user") {
			t.Errorf("%s: %v", folder, err)
		}
	}
}
