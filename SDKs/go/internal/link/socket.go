//go:build linux

package link

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"flotilla.example/flotilla/internal/bundle"
)

const (
	// exitTimeout is how long the child may take to exit after its socket has closed.
	exitTimeout = 10 * time.Second
	// loaderFailure is the dynamic loader's exit status.
	loaderFailure = 127

	needs = "use a system or an image with glibc 2.34 or later and libstdc++"
)

// socket is the transport to a `flotilla host` process. That process exits when the socket closes, so it does not
// outlive a parent that is killed.
type socket struct {
	conn    *Conn
	file    *os.File
	command *exec.Cmd
	exited  chan struct{}
}

func openSocket(conn *Conn, library bundle.Library) (transport, error) {
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("socketpair", err)
	}
	theirs := os.NewFile(uintptr(pair[1]), "flotilla host")
	defer theirs.Close()
	if err := syscall.SetNonblock(pair[0], true); err != nil {
		syscall.Close(pair[0])
		return nil, os.NewSyscallError("fcntl", err)
	}
	s := &socket{conn: conn, file: os.NewFile(uintptr(pair[0]), "flotilla host"), exited: make(chan struct{})}
	path := filepath.Join(filepath.Dir(library.Path), "flotilla")
	s.command = exec.Command(path, "host")
	s.command.ExtraFiles = []*os.File{theirs}
	// If the program has closed os.Stderr, the child gets /dev/null instead of a closed descriptor.
	if _, err := os.Stderr.Stat(); err == nil {
		s.command.Stderr = os.Stderr
	}
	if library.Folder != nil {
		// The ordinary command finds its libraries through $ORIGIN, which is the folder's replaceable path. This copy
		// from scripts/go-module finds them through descriptor 4.
		s.command.Path = "/proc/self/fd/4/flotilla-host"
		s.command.ExtraFiles = append(s.command.ExtraFiles, library.Folder)
	}
	// Ctrl-C must reach only the parent, which needs the child to hand its runs over.
	s.command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := s.command.Start(); err != nil {
		s.file.Close()
		// The kernel reports a missing dynamic loader as if the command were missing. Start also opens /dev/null.
		var failure *fs.PathError
		isOfCommand := errors.As(err, &failure) && failure.Path != os.DevNull
		if _, missing := os.Stat(path); missing == nil && isOfCommand && errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("cannot start %s, because glibc's dynamic loader is missing; %s", path, needs)
		}
		return nil, fmt.Errorf("cannot start the flotilla command from the library's folder: %w", err)
	}
	go func() {
		_ = s.command.Wait() // serve reports the status.
		close(s.exited)
	}()
	return s, nil
}

func (s *socket) write(out []byte) error {
	// If the child has gone, serve reads its last frames and reports why.
	_, _ = s.file.Write(out)
	return nil
}

func (s *socket) serve() error {
	in := make([]byte, readSize)
	for {
		n, err := s.file.Read(in)
		if err != nil {
			s.close()
			if s.command.ProcessState.ExitCode() == loaderFailure {
				return fmt.Errorf("the flotilla host process cannot load a library, which it names on standard error; %s", needs)
			}
			return fmt.Errorf("the flotilla host process has ended (%v)", s.command.ProcessState)
		}
		if err := s.conn.deliver(in[:n]); err != nil {
			return err
		}
		// Writing here could block while the child is blocked in a write too.
		if s.conn.claim(false) {
			go s.conn.drain()
		}
	}
}

func (s *socket) close() {
	s.file.Close()
	timer := time.AfterFunc(exitTimeout, func() { _ = s.command.Process.Kill() })
	defer timer.Stop()
	<-s.exited
}
