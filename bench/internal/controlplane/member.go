package controlplane

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"time"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/bench/internal/measure"
	"github.com/keelson-dev/keelson/controller"
)

// Order tells a process what to run.
type Order struct {
	Kind string // Keelson, etcd, or a kind that the command's own Member supports
	Dir  string
	Addr string // host:port to listen on
	// Without lists the parts that Keelson leaves out.
	Without keelson.Part
	// These are for the command's own servers.
	CA       []byte
	Identity pki.Pair
}

// Member is a server process as the client's process sees it, through net/rpc over standard input and output. Commands embed it in a Member
// of their own, which they pass to measure.Serve.
type Member struct {
	measure.Profiles
	Server io.Closer // nil before Open
	// Controllers are the command's own controllers, in addition to Keelson's.
	Controllers []func(*controller.Manager) error
}

// Serve is the main function of a process that measure.Start has started. It serves a command's Member until the client's process is done
// with it, and then closes it.
func Serve(member io.Closer) error {
	return errors.Join(measure.Serve(member, os.Stdin, os.Stdout), member.Close())
}

// Memory holds the garbage collector's statistics, in bytes: the live heap, the goroutines' stacks, and the total allocated.
type Memory struct{ Live, Stacks, Allocated uint64 }

// Open starts the server, and returns once it is serving.
func (m *Member) Open(o Order, _ *struct{}) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	switch o.Kind {
	case etcdKind:
		m.Server, err = openEtcd(ctx, o)
	case Keelson:
		m.Server, err = openKeelson(ctx, o, m.Controllers)
	default:
		err = fmt.Errorf("bench: no server %q", o.Kind)
	}
	return err
}

// Memory reports the live and the total allocated memory, after a garbage collection if collect is set.
func (m *Member) Memory(collect bool, stats *Memory) error {
	if collect {
		runtime.GC() // nothing more: the Kubernetes binaries can't be asked to return memory to the system
	}
	var s runtime.MemStats
	runtime.ReadMemStats(&s)
	*stats = Memory{Live: s.HeapAlloc, Stacks: s.StackInuse, Allocated: s.TotalAlloc}
	return nil
}

// Close closes the server, if there is one.
func (m *Member) Close() error {
	if m.Server == nil {
		return nil
	}
	return m.Server.Close()
}
