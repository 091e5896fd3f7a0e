package controlplane_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest"

	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

// fleet runs control planes in a synctest bubble, on a network in memory. Hosts have addresses such as a:6443.
type fleet struct {
	t      *testing.T
	dir    string
	adjust func(host string, cfg *controlplane.Config) // nil: nothing
	pumps  sync.WaitGroup

	mu      sync.Mutex
	planes  map[string]*plane
	stalled map[string]chan struct{} // closed when the host's traffic flows again
}

type plane struct {
	*controlplane.ControlPlane
	listener *memnet.Listener
	cancel   context.CancelFunc
	done     chan struct{}
	err      error // of Run
}

func newFleet(t *testing.T) *fleet {
	f := &fleet{t: t, dir: t.TempDir(), planes: map[string]*plane{}, stalled: map[string]chan struct{}{}}
	t.Cleanup(func() {
		for host, p := range f.planes {
			f.resume(host)
			p.cancel()
		}
		for _, p := range f.planes {
			<-p.done
			require.NoError(t, p.listener.Close())
		}
		f.pumps.Wait()
	})
	return f
}

// start runs a control plane and does not wait for it.
func (f *fleet) start(host string, join controlplane.JoinConfig) *plane {
	p := &plane{listener: memnet.Listen(host + ":6443"), done: make(chan struct{})}
	join.Dial = f.dialer(host)
	cfg := controlplane.Config{DataDir: filepath.Join(f.dir, host), Listener: p.listener, Join: join, APIs: []string{"*"}}
	if testing.Verbose() {
		cfg.Logger = zaptest.NewLogger(f.t, zaptest.Level(zap.WarnLevel)).Named(host)
	}
	if f.adjust != nil {
		f.adjust(host, &cfg)
	}
	var err error
	p.ControlPlane, err = controlplane.New(cfg)
	require.NoError(f.t, err)
	var ctx context.Context
	ctx, p.cancel = context.WithCancel(context.Background())
	f.mu.Lock()
	f.planes[host] = p
	f.mu.Unlock()
	go func() { p.err = p.Run(ctx); close(p.done) }()
	return p
}

// ready returns the error of a start, and does not wait forever.
func (p *plane) ready() error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	return p.Ready(ctx)
}

func (p *plane) stop() error {
	p.cancel()
	<-p.done
	return p.err
}

// invitation returns the settings for joining through a host.
func (f *fleet) invitation(host, name string) controlplane.JoinConfig {
	p := f.planes[host]
	token, err := p.MemberToken(f.t.Context(), time.Hour)
	require.NoError(f.t, err)
	hash, err := p.CAHash(f.t.Context())
	require.NoError(f.t, err)
	return controlplane.JoinConfig{Servers: []string{p.URL()}, CAHash: hash, Token: token, Name: name}
}

// startThree starts the hosts member-1, b and c, whose members have the same names.
func (f *fleet) startThree() {
	f.start(first, controlplane.JoinConfig{})
	for _, host := range []string{"b", "c"} {
		require.NoError(f.t, f.start(host, f.invitation(first, host)).ready())
	}
}

// stall holds back all traffic of a host, which looks like a frozen process to the others.
func (f *fleet) stall(host string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.stalled[host] = make(chan struct{})
}

func (f *fleet) resume(host string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if gate := f.stalled[host]; gate != nil {
		close(gate)
		delete(f.stalled, host)
	}
}

// kill stops a control plane without letting it notify the others.
func (f *fleet) kill(host string) {
	f.stall(host)
	require.NoError(f.t, f.planes[host].listener.Close())
	f.planes[host].cancel()
}

func (f *fleet) dialer(from string) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, _, address string) (net.Conn, error) {
		to, _, _ := net.SplitHostPort(address) // an invalid one has no plane
		f.mu.Lock()
		p := f.planes[to]
		f.mu.Unlock()
		if p == nil {
			return nil, fmt.Errorf("no route to %s", address)
		}
		far, err := p.listener.Dial(ctx)
		if err != nil {
			return nil, err
		}
		relay := memnet.Listen(address)
		conn, err := relay.Dial(context.WithoutCancel(ctx))
		if err != nil {
			return nil, err
		}
		near, err := relay.Accept()
		if err != nil {
			return nil, err
		}
		f.pumps.Go(func() { f.pump(far, near, from, to) })
		f.pumps.Go(func() { f.pump(near, far, from, to) })
		return conn, nil
	}
}

func (f *fleet) pump(dst io.WriteCloser, src io.Reader, hosts ...string) {
	defer func() { _ = dst.Close() }()
	buf := make([]byte, 16<<10)
	for {
		n, err := src.Read(buf)
		if err != nil {
			return
		}
		for _, host := range hosts {
			f.mu.Lock()
			gate := f.stalled[host]
			f.mu.Unlock()
			if gate != nil {
				<-gate
			}
		}
		if _, err := dst.Write(buf[:n]); err != nil {
			return
		}
	}
}
