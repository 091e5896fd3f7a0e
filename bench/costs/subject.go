package main

import (
	"context"
	"errors"
	"fmt"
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
	turns        turns
	figures      []figure
}

func startSubject(p *plan, t turns) (*subject, error) {
	dir, err := os.MkdirTemp(p.dir, "costs-")
	if err != nil {
		return nil, err
	}
	process, err := measure.Start()
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	return &subject{process: process, dir: dir, profile: p.profile, turns: t}, nil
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
	s.turns.pass() // the other build may have yet to start its control plane
	start, ownStart, err := s.cpu()
	if err := errors.Join(countersErr, err); err != nil {
		return err
	}
	if err := s.profiled(name, func() error { return s.driveInTurns(n, operation) }); err != nil {
		return err
	}
	end, ownEnd, err := s.cpu()
	after, countersErr := s.counters(false)
	s.note(name+": CPU time, µs", microseconds(end-start, n))
	s.note(name+": CPU time of the callers, µs", microseconds(ownEnd-ownStart, n))
	s.note(name+": allocations", float64(after.Allocations-before.Allocations)/float64(n))
	s.note(name+": writes", float64(after.Revision-before.Revision)/float64(n))
	return errors.Join(err, countersErr)
}

// cpu returns the CPU time of the control plane, and that of this process, which has the agents and the clients.
func (s *subject) cpu() (server, callers time.Duration, err error) {
	theirs, err := measure.Of(s.process.PID())
	own, ownErr := measure.Of(os.Getpid())
	return theirs.CPU, own.CPU, errors.Join(err, ownErr)
}

func (s *subject) driveInTurns(n int, operation func(i int) error) error {
	for first := 0; first < n; first += turnLength {
		if err := drive(min(turnLength, n-first), func(i int) error { return operation(first + i) }); err != nil {
			return err
		}
		s.turns.pass()
	}
	return nil
}

func (s *subject) profiled(name string, work func() error) error {
	if s.profile == "" {
		return work()
	}
	path := s.profilePath(name)
	call := func(method, file string) error { return s.process.RPC.Call("Server."+method, file, new(struct{})) }
	var own measure.Profiles
	if err := errors.Join(call("Profile", path+".cpu"), own.Profile(path+".callers.cpu", nil)); err != nil {
		return err
	}
	return errors.Join(work(), call("Profile", ""), own.Profile("", nil), call("Heap", path+".heap"), own.Heap(path+".callers.heap", nil))
}

func (s *subject) profilePath(name string) string {
	return filepath.Join(s.profile, strings.ReplaceAll(name, " ", "-"))
}

func (s *subject) note(name string, value float64) {
	s.figures = append(s.figures, figure{name, value})
}

// microseconds returns the share of one of n operations.
func microseconds(total time.Duration, n int) float64 {
	return float64(total/time.Microsecond) / float64(n)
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

func poll(ctx context.Context, interval time.Duration, what string, done func() (bool, error)) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	for {
		select {
		case <-time.After(interval):
		case <-ctx.Done():
			return fmt.Errorf("wait for %s: %w", what, ctx.Err())
		}
		if ok, err := done(); ok || err != nil {
			return err
		}
	}
}

func connect(k https.Kubeconfig) (*https.Client, error) {
	return https.New(https.Config{Server: k.Server, ServerName: k.ServerName, CAData: k.CAData, CertData: k.CertData, KeyData: k.KeyData})
}
