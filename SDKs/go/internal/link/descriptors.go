//go:build linux

package link

import (
	"fmt"
	"os"
	"syscall"
)

// Without this, a file that the program opens and closes could free a standard descriptor while the library runs.
func init() {
	_ = fillStandardDescriptors() // Open reports the error.
}

// fillStandardDescriptors opens /dev/null on those of descriptors 0 to 2 that are closed. Otherwise a socket or a data
// file would get that number, and the program's prints would corrupt it.
func fillStandardDescriptors() error {
	for standard := uintptr(0); standard <= 2; standard++ {
		if _, _, errno := syscall.Syscall(syscall.SYS_FCNTL, standard, syscall.F_GETFD, 0); errno != syscall.EBADF {
			continue
		}
		// open takes the lowest free number. Unlike dup2, it cannot replace a file that another thread has just opened.
		fd, err := syscall.Open(os.DevNull, syscall.O_RDWR, 0)
		if err != nil {
			return fmt.Errorf("descriptor %d is closed, and %s cannot be opened in its place: %w", standard, os.DevNull, err)
		}
		if fd > 2 {
			syscall.Close(fd)
		}
	}
	return nil
}
