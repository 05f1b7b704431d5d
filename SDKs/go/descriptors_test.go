//go:build linux

package flotilla_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	. "flotilla.example/flotilla"
)

// standardFiles returns what descriptors 0 to 2 of a process refer to.
func standardFiles(process string) (files []string) {
	for fd := 0; fd <= 2; fd++ {
		file, _ := os.Readlink(fmt.Sprintf("/proc/%s/fd/%d", process, fd))
		files = append(files, file)
	}
	return files
}

// printingProgram runs a step that prints. It returns the standard files of this process and of its children.
func printingProgram(folder string) ([]string, error) {
	if os.Getenv("CLOSES_LATER") != "" {
		os.Stdin.Close()
		os.Stdout.Close()
		os.Stderr.Close()
	}
	workflow := simple(func(w *Context) (None, error) {
		return none, Do(w, "print", func(context.Context) error {
			fmt.Fprintln(os.Stdout, strings.Repeat("out ", 20))
			fmt.Fprintln(os.Stderr, strings.Repeat("err ", 20))
			return nil
		})
	})
	node, err := Open(context.Background(), Config{Data: folder + "/data"}, workflow)
	if err != nil {
		return nil, err
	}
	defer node.Close()
	files := standardFiles("self")
	processes, _ := filepath.Glob("/proc/[0-9]*/status")
	for _, path := range processes {
		if text, _ := os.ReadFile(path); strings.Contains(string(text), fmt.Sprintf("\nPPid:\t%d\n", os.Getpid())) {
			files = append(files, standardFiles(filepath.Base(filepath.Dir(path)))...)
		}
	}
	return files, second(workflow.Run(context.Background(), node, "run", none))
}

func TestClosedStandardDescriptorsAreNotReused(t *testing.T) {
	if folder := os.Getenv("PROGRAM_FOLDER"); folder != "" {
		files, err := printingProgram(folder)
		must(t, os.WriteFile(folder+"/result", []byte(fmt.Sprint(files, err)), 0o600))
		return
	}
	for _, script := range []string{`exec "$@" <&- >&- 2>&-`, `exec "$@" >&-`, `CLOSES_LATER=1 exec "$@"`} {
		for _, transport := range []string{"", "socket"} {
			folder := t.TempDir()
			program := exec.CommandContext(limited(t), "sh", "-c", script, "sh", os.Args[0], "-test.run=^"+t.Name()+"$")
			program.Env = append(os.Environ(), "PROGRAM_FOLDER="+folder, "FLOTILLA_TRANSPORT="+transport)
			err := program.Run()
			result, _ := os.ReadFile(folder + "/result")
			three := strings.TrimSpace(strings.Repeat(os.DevNull+" ", 3))
			if got := string(result); got != "["+three+"] <nil>" && got != "["+three+" "+three+"] <nil>" {
				t.Errorf("%s, transport %q: %s (%v)", script, transport, got, err)
			}
		}
	}
}
