package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/bench/internal/measure"
)

// server is what a process of the measured kind runs.
type server interface {
	addrs() []string // where gRPC clients connect
	local() target   // for calls in the same process; nil if there is nothing behind the server
	io.Closer
}

// Order tells a process what to run.
type Order struct {
	Kind      string // etcd, keelson, floor
	Name, Dir string
	Peers     []Peer // all members, this one too
	// Keys is how many keys the floor pretends to hold.
	Keys int
	// Log is Keelson's log store: bolt, or empty for the default.
	Log string
	// Together runs all of Peers in this process.
	Together bool
	// FirstWrite puts a key right after the start.
	FirstWrite bool
	// Profile is a file for the CPU profile of the start; empty means none.
	Profile string
}

// Peer is a member's address for other members.
type Peer struct{ Name, Addr string }

// Opened answers an Order.
type Opened struct {
	Addrs []string
	// Took is the time from before the store was opened until it served, or had written the first key.
	Took time.Duration
	// CPU is what the process had used by then.
	CPU time.Duration
}

// Collected is the memory of a process after garbage collections.
type Collected struct {
	Resident, Anonymous, Heap int64
	// Collection is the median CPU time of one.
	Collection time.Duration
}

// Job is a round of an in-process row.
type Job struct {
	Operation     string // as newOperation has it, or watch
	Callers, Keys int
	Duration      time.Duration
	// Of a watch: how many watch the busy prefix and how many another one, and the puts per round.
	Watchers, Idle, Puts int
}

// JobDone answers a Job.
type JobDone struct {
	Sample  measure.Sample
	Writing time.Duration
}

// Member is a server process as the client's process sees it, by net/rpc over standard input and output.
type Member struct {
	measure.Profiles
	server   server
	audience map[[2]int]*audience
}

// serveMember is the process of a server: it ends with its standard input.
func serveMember(in io.ReadCloser, out io.WriteCloser) error {
	m := &Member{audience: map[[2]int]*audience{}}
	if err := measure.Serve(m, in, out); err != nil {
		return err
	}
	if m.server == nil {
		return nil
	}
	return m.server.Close()
}

// Open starts the server.
func (m *Member) Open(o Order, opened *Opened) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute) // a million keys, on a busy machine
	defer cancel()
	if o.Profile != "" {
		if err := m.Profile(o.Profile, nil); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, m.Profile("", nil)) }()
	}

	begin := time.Now()
	m.server, err = openServer(ctx, o)
	if err == nil && o.FirstWrite {
		err = m.server.local().put(ctx, 0, []byte("/first"), make([]byte, valueSize))
	}
	if err != nil {
		return err
	}

	took := time.Since(begin)
	used, err := measure.Of(os.Getpid())
	*opened = Opened{Addrs: m.server.addrs(), Took: took, CPU: used.CPU}
	return err
}

// Collect frees all garbage, and then times so many further collections.
func (m *Member) Collect(rounds int, c *Collected) error {
	runtime.GC() // pools keep their contents for one collection
	debug.FreeOSMemory()
	before, err := measure.Of(os.Getpid())
	if err != nil {
		return err
	}
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	*c = Collected{Resident: before.Resident, Anonymous: before.Anonymous, Heap: int64(stats.HeapAlloc)}

	var times []time.Duration
	for range rounds {
		runtime.GC()
		after, err := measure.Of(os.Getpid())
		if err != nil {
			return err
		}
		times, before = append(times, after.CPU-before.CPU), after
	}
	c.Collection = measure.Median(times)
	return nil
}

// Fill puts keys that are not there yet.
func (m *Member) Fill(keys int, _ *struct{}) error {
	return fillAll(context.Background(), m.server.local(), makeKeys(keyPrefix, keys))
}

// Run does a Job.
func (m *Member) Run(j Job, done *JobDone) (err error) {
	ctx := context.Background()
	if j.Operation == "watch" {
		return m.watch(ctx, j, done)
	}
	op, err := newOperation(j.Operation, m.server.local(), j.Callers, j.Keys)
	if err != nil {
		return err
	}
	every := 1
	if strings.HasSuffix(j.Operation, "get") {
		every = 64 // a look at the clock takes a good part of the time of a get
	}
	done.Sample, err = measure.Drive(ctx, j.Callers, j.Duration, every, op)
	return err
}

// watch is a round with watchers, who stay for the next one of the same form.
func (m *Member) watch(ctx context.Context, j Job, done *JobDone) error {
	form := [2]int{j.Watchers, j.Idle}
	a := m.audience[form]
	if a == nil {
		var err error
		if _, err = gather(ctx, m.server.local(), j.Idle, "/idle/"); err != nil {
			return err
		}
		prefix := fmt.Sprintf("%s%d/%d/", busyPrefix, j.Watchers, j.Idle)
		if a, err = gather(ctx, m.server.local(), j.Watchers, prefix); err != nil {
			return err
		}
		m.audience[form] = a
	}
	keys := makeKeys(fmt.Sprintf("%s%d/%d/", busyPrefix, j.Watchers, j.Idle), 100)
	var err error
	done.Sample, done.Writing, err = a.perform(ctx, m.server.local(), j.Watchers, j.Puts, j.Callers, keys)
	return err
}
