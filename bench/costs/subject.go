package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/bench/internal/measure"
)

const callers = 16

// subject is a measured process, and the figures that it has yielded.
type subject struct {
	process      *measure.Process
	dir, profile string
	figures      []figure
}

func startSubject(p *plan) (*subject, error) {
	dir, err := os.MkdirTemp(p.dir, "costs-")
	if err != nil {
		return nil, err
	}
	process, err := measure.Start()
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	return &subject{process: process, dir: dir, profile: p.profile}, nil
}

func (s *subject) stop() error { return errors.Join(s.process.Stop(), os.RemoveAll(s.dir)) }

func (s *subject) open(method string) (access Access, err error) {
	err = s.process.RPC.Call("Server."+method, filepath.Join(s.dir, "server"), &access)
	return access, err
}

func (s *subject) counters(collect bool) (c Counters, err error) {
	err = s.process.RPC.Call("Server.Counters", collect, &c)
	return c, err
}

// series calls operation n times, and notes what one call has cost.
func (s *subject) series(name string, n int, operation func(i int) error) error {
	before, countersErr := s.counters(true)
	start, err := measure.Of(s.process.PID())
	if err := errors.Join(countersErr, err); err != nil {
		return err
	}
	if err := s.profiled(name, func() error { return drive(n, operation) }); err != nil {
		return err
	}
	end, err := measure.Of(s.process.PID())
	after, countersErr := s.counters(false)
	s.figures = append(s.figures,
		figure{name + ": CPU time, µs", float64((end.CPU-start.CPU)/time.Microsecond) / float64(n)},
		figure{name + ": allocations", float64(after.Allocations-before.Allocations) / float64(n)},
		figure{name + ": writes", float64(after.Revision-before.Revision) / float64(n)})
	return errors.Join(err, countersErr)
}

func (s *subject) profiled(name string, work func() error) error {
	if s.profile == "" {
		return work()
	}
	path := filepath.Join(s.profile, strings.ReplaceAll(name, " ", "-"))
	call := func(method, file string) error { return s.process.RPC.Call("Server."+method, file, new(struct{})) }
	if err := call("Profile", path+".cpu"); err != nil {
		return err
	}
	return errors.Join(work(), call("Profile", ""), call("Heap", path+".heap"))
}

// drive calls operation for each number below n. A caller stops at its first error.
func drive(n int, operation func(i int) error) error {
	var next atomic.Int64
	var errs [callers]error
	var group sync.WaitGroup
	for caller := range callers {
		group.Go(func() {
			for i := int(next.Add(1)) - 1; i < n && errs[caller] == nil; i = int(next.Add(1)) - 1 {
				errs[caller] = operation(i)
			}
		})
	}
	group.Wait()
	return errors.Join(errs[:]...)
}

func connect(k https.Kubeconfig) (*https.Client, error) {
	return https.New(https.Config{Server: k.Server, ServerName: k.ServerName, CAData: k.CAData, CertData: k.CertData, KeyData: k.KeyData})
}
