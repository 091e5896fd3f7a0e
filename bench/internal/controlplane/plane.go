package controlplane

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/keelson-dev/keelson/bench/internal/measure"
)

// The kinds of control plane.
const (
	Kube     = "kube-apiserver"
	Keelson  = "keelson"
	etcdKind = "etcd" // part of Kube
)

// Plane is one control plane with all its processes.
type Plane struct {
	Kind, URL   string
	Dir         string // holds its files
	Credentials *Credentials
	Own         []*measure.Process // processes of this binary; the first is Keelson, or the command's own server
	Programs    []*Program         // Kubernetes binaries: kube-apiserver, and any that the command adds
	Started     time.Duration      // from the exec to the first 200 from /readyz
}

// Start starts a control plane with its files below o.Dir, and waits until it is ready. Only o.Kind, o.Dir and o.Without need to be set.
// binary is the path of kube-apiserver.
func Start(ctx context.Context, o Order, binary string, credentials *Credentials) (p *Plane, err error) {
	if err := os.MkdirAll(o.Dir, 0o700); err != nil {
		return nil, err
	}
	p = &Plane{Kind: o.Kind, Dir: o.Dir, Credentials: credentials}
	defer func() {
		if err != nil {
			err = errors.Join(err, p.Stop())
			p = nil
		}
	}()
	if o.Addr, err = FreeAddr(); err != nil {
		return p, err
	}
	p.URL = "https://" + o.Addr
	ctx, cancel := context.WithCancel(ctx) // canceled when there is nothing left to wait for
	defer cancel()
	var begin time.Time
	opened := make(chan error, 1)
	switch o.Kind {
	case Kube:
		etcdAddr, err := FreeAddr()
		if err != nil {
			return p, err
		}
		if err := p.open(Order{Kind: etcdKind, Dir: filepath.Join(o.Dir, etcdKind), Addr: etcdAddr}); err != nil {
			return p, err
		}
		begin = time.Now()
		kube, err := startKube(binary, o.Dir, o.Addr, etcdAddr, credentials)
		if err != nil {
			return p, err
		}
		p.Programs = append(p.Programs, kube)
		go func() {
			select {
			case <-kube.Exited:
				cancel()
			case <-ctx.Done():
			}
		}()
	case Keelson:
		if err := giveAuthority(credentials.CA, filepath.Join(o.Dir, "data", "pki")); err != nil {
			return p, err
		}
		fallthrough
	default:
		o.CA, o.Identity = credentials.CA.CertPEM(), *credentials.Server
		begin = time.Now()
		go func() {
			err := p.open(o)
			if err != nil {
				cancel()
			}
			opened <- err
		}()
		defer func() {
			if failed := <-opened; failed != nil {
				err = failed
			}
		}()
	}
	if err := p.awaitReady(ctx); err != nil {
		if o.Kind == Kube {
			return p, fmt.Errorf("bench: %s: %w; it said:\n%s", o.Kind, err, p.Programs[0].Said())
		}
		return p, fmt.Errorf("bench: %s: %w", o.Kind, err)
	}
	p.Started = time.Since(begin)
	return p, nil
}

func (p *Plane) open(o Order) error {
	process, err := measure.Start()
	if err != nil {
		return err
	}
	p.Own = append(p.Own, process)
	if err := process.RPC.Call("Member.Open", o, &struct{}{}); err != nil {
		return fmt.Errorf("bench: %s: %w", o.Kind, err)
	}
	return nil
}

// readyWithin is how long a server may take to start on a shared machine.
const readyWithin = time.Minute

// awaitReady polls /readyz, each time over a new connection, until it returns 200.
func (p *Plane) awaitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, readyWithin)
	defer cancel()
	config, err := p.Credentials.TLS()
	if err != nil {
		return err
	}
	transport := &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}
	for last := errors.New("it was not asked"); ; {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, p.URL+"/readyz", nil)
		if err != nil {
			return err
		}
		res, err := transport.RoundTrip(req)
		if err == nil {
			_ = res.Body.Close() // only the status is needed
			if res.StatusCode == http.StatusOK {
				return nil
			}
			err = errors.New(res.Status)
		}
		if ctx.Err() == nil {
			last = err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("not ready: %w", last)
		case <-time.After(2 * time.Millisecond):
		}
	}
}

// Stop stops all processes.
func (p *Plane) Stop() error {
	var err error
	for _, program := range p.Programs {
		err = errors.Join(err, program.Stop())
	}
	for _, process := range p.Own {
		err = errors.Join(err, process.Stop())
	}
	return err
}

func (p *Plane) pids() []int {
	var all []int
	for _, process := range p.Own {
		all = append(all, process.PID())
	}
	for _, program := range p.Programs {
		all = append(all, program.cmd.Process.Pid)
	}
	return all
}

// Used returns the resource usage of all processes.
func (p *Plane) Used() (measure.Usage, error) {
	var all measure.Usage
	for _, pid := range p.pids() {
		u, err := measure.Of(pid)
		if err != nil {
			return all, err
		}
		all.CPU += u.CPU
		all.Resident += u.Resident
		all.Anonymous += u.Anonymous
		all.Peak += u.Peak
	}
	return all, nil
}

// Spent measures the CPU time of the processes while f runs.
func (p *Plane) Spent(f func() (measure.Sample, error)) (measure.Sample, error) {
	before, err := p.Used()
	if err != nil {
		return measure.Sample{}, err
	}
	s, err := f()
	if err != nil {
		return s, fmt.Errorf("%s: %w", p.Kind, err)
	}
	after, err := p.Used()
	s.CPU = after.CPU - before.CPU
	return s, err
}

// Peak measures the maximum growth of the processes' resident memory while f runs.
func (p *Plane) Peak(f func() (measure.Sample, error)) (s measure.Sample, grown int64, err error) {
	for _, pid := range p.pids() {
		if err := measure.ResetPeak(pid); err != nil {
			return s, 0, err
		}
	}
	before, err := p.Used()
	if err != nil {
		return s, 0, err
	}
	if s, err = f(); err != nil {
		return s, 0, err
	}
	after, err := p.Used()
	return s, max(0, after.Peak-before.Resident), err
}

// Memory returns the memory of all processes, and how much of it is live. It first runs two garbage collections in each, the second to free
// what the first has released.
func (p *Plane) Memory(ctx context.Context) (measure.Usage, Memory, error) {
	if u, live, err := p.collected(ctx); err != nil {
		return u, live, err
	}
	return p.collected(ctx)
}

func (p *Plane) collected(ctx context.Context) (u measure.Usage, live Memory, err error) {
	add := func(m Memory) {
		live.Live += m.Live
		live.Stacks += m.Stacks
	}
	for _, process := range p.Own {
		var m Memory
		if err := process.RPC.Call("Member.Memory", true, &m); err != nil {
			return u, live, err
		}
		add(m)
	}
	for _, program := range p.Programs {
		m, err := program.memory(ctx, p.Credentials)
		if err != nil {
			return u, live, err
		}
		add(m)
	}
	u, err = p.Used()
	return u, live, err
}

// Profile makes Keelson, or the command's own server, write a profile. An empty name stops it.
func (p *Plane) Profile(file string) error {
	if p.Kind == Kube {
		return nil
	}
	return p.Own[0].RPC.Call("Member.Profile", file, &struct{}{})
}

// Heap makes Keelson write a heap profile.
func (p *Plane) Heap(file string) error {
	if p.Kind != Keelson {
		return nil
	}
	return p.Own[0].RPC.Call("Member.Heap", file, &struct{}{})
}
