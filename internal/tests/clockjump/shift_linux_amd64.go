package clockjump

import (
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"syscall"
	"unsafe"
)

// install makes the wall clock of this process run *seconds ahead. It reports false if the kernel provides no vDSO. Call it once.
func install(seconds *atomic.Int64) bool

// shift adds the offset in a file, 8 bytes of seconds, to the wall clock of this process. Storing to the result moves the clock of every process that
// uses the file.
func shift(path string) (*atomic.Int64, error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	mapped, err := syscall.Mmap(int(f.Fd()), 0, 8, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED)
	if err := errors.Join(err, f.Close()); err != nil {
		return nil, fmt.Errorf("map %s: %w", path, err)
	}
	seconds := (*atomic.Int64)(unsafe.Pointer(&mapped[0]))
	if !install(seconds) {
		return nil, fmt.Errorf("shift the clock without a vDSO: %w", errors.ErrUnsupported)
	}
	return seconds, nil
}
