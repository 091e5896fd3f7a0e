package fault

import (
	"fmt"
	"runtime/debug"
)

// Guard runs f, which reads a memory-mapped file, and turns a fault or panic into an error: that is how bolt reacts to a corrupt file.
func Guard(f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: %v", ErrCorrupt, p)
		}
	}()
	return f()
}
