package measure

import (
	"errors"
	"os"
	"runtime/pprof"
)

// Profiles makes a server process write profiles. Members embed it, for the client's process to call.
type Profiles struct{ processor *os.File }

// Profile starts writing a CPU profile to a file. An empty name stops it.
func (p *Profiles) Profile(file string, _ *struct{}) (err error) {
	if file == "" {
		pprof.StopCPUProfile()
		return p.processor.Close()
	}
	if p.processor, err = os.Create(file); err != nil {
		return err
	}
	return pprof.StartCPUProfile(p.processor)
}

// Heap writes a heap profile to a file.
func (p *Profiles) Heap(file string, _ *struct{}) error {
	f, err := os.Create(file)
	if err != nil {
		return err
	}
	return errors.Join(pprof.Lookup("allocs").WriteTo(f, 0), f.Close())
}
