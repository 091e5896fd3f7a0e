package clustersim_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/apiserver/nodeproxy"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/store"
)

const (
	apiPort     = "6443"
	peerPort    = "2380"
	kubeletPort = "10250"

	// startBound is how long a component may take to start, once it reaches a quorum. stopBound is how long it may take to
	// stop.
	startBound = 90 * time.Second
	stopBound  = 90 * time.Second
)

// process is one run of a control plane or node, from its start until it stops or crashes.
type process struct {
	sim     *simulation
	name    string
	sockets *sockets
	ctx     context.Context
	cancel  context.CancelFunc
	done    chan struct{}
	err     error       // what it returned; set before done is closed
	crashed atomic.Bool // the process's output and result no longer count
	mayEnd  atomic.Bool // it may end by itself, with an error
}

func (s *simulation) newProcess(name, host string) *process {
	s.notef("%s starts", name)
	p := &process{sim: s, name: name, sockets: s.net.attach(host), done: make(chan struct{})}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	return p
}

// run calls main, which must not return before it is told to, and must not return an error then.
func (p *process) run(main func(context.Context) error) {
	defer close(p.done)
	defer p.cancel()
	p.err = main(p.ctx)
	mustRun := !p.crashed.Load() && !p.mayEnd.Load()
	if mustRun && (p.err != nil || p.ctx.Err() == nil) {
		p.sim.failf("%s exited: %v", p.name, p.err)
	}
	p.sockets.kill(false)
}

func (p *process) exited() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// stop ends the process and waits for it.
func (p *process) stop() {
	p.cancel()
	select {
	case <-p.done:
	case <-time.After(stopBound):
		p.sim.failf("%s has not stopped after %v:\n%s", p.name, stopBound, bubbleGoroutines())
	}
}

// crash ends the process so that neither the network nor dir, if set, sees its shutdown.
func (p *process) crash(dir string, powerLoss bool, stopWriting func()) {
	synctest.Wait()
	if dir != "" { // before anything wakes the process
		p.sim.must("copy "+dir, copyTree(dir+".crashed", dir))
	}
	p.crashed.Store(true)
	p.sockets.kill(powerLoss)
	stopWriting()
	p.stop()
	if dir != "" {
		p.sim.must("restore "+dir, errors.Join(os.RemoveAll(dir), os.Rename(dir+".crashed", dir)))
	}
}

// plane is the machine of a control plane.
type plane struct {
	sim        *simulation
	name, host string
	dir        string                  // of a control plane without a MemberConfig
	disk       *store.MemoryDisk       // of a member
	joins      bool                    // it was added to a running cluster
	join       controlplane.JoinConfig // of a member that joins by token
	adjust     func(*keelson.Config)   // may be nil
	diskDelay  atomic.Int64            // nanoseconds for each write to a slowLog
	mayEnd     bool                    // the processes that start from now on may end by themselves
	running    atomic.Pointer[planeProcess]
}

type planeProcess struct {
	*process
	cluster *keelson.Cluster
	ready   atomic.Bool
}

func newStandalonePlane(s *simulation) *plane {
	return &plane{sim: s, name: "plane", host: "10.0.0.1", dir: filepath.Join(s.dir, "plane")}
}

func newMember(s *simulation, number int) *plane {
	return &plane{sim: s, name: fmt.Sprint("member-", number), host: fmt.Sprint("10.0.0.", number), disk: &store.MemoryDisk{}}
}

func (p *plane) peer() store.Peer {
	return store.Peer{Name: p.name, Addr: net.JoinHostPort(p.host, peerPort)}
}

func (p *plane) cluster() *keelson.Cluster { return p.running.Load().cluster }

// start starts the control plane unless it runs. It does not wait for it.
func (p *plane) start() {
	if p.running.Load() != nil {
		return
	}
	s := p.sim
	proc := &planeProcess{process: s.newProcess(p.name, p.host)}
	proc.mayEnd.Store(p.mayEnd)
	cfg := keelson.Config{
		DataDir: p.dir, Listener: proc.sockets.listen(apiPort), Hosts: []string{p.host}, Logger: s.logger(p.name),
		DialWebhook: proc.sockets.dial,
		DialNode:    func(ctx context.Context, node *corev1.Node) (net.Conn, error) { return p.dialNode(ctx, proc, node) },
	}
	if p.disk != nil {
		cfg.Store = func(c *store.Config) { c.AllowPlaintext = true } // the simulated network has TCP addresses
		cfg.Member = &keelson.MemberConfig{
			Name: p.name, Join: p.joins, Disk: p.disk, Listener: proc.sockets.listen(peerPort),
			Dial: func(ctx context.Context, addr string) (net.Conn, error) { return proc.sockets.dial(ctx, "tcp", addr) },
		}
		for _, member := range s.planes() {
			cfg.Member.Peers = append(cfg.Member.Peers, member.peer())
		}
	} else {
		cfg.Join = p.join
		cfg.Join.Dial = proc.sockets.dial
	}
	if p.adjust != nil {
		p.adjust(&cfg)
	}
	var err error
	if proc.cluster, err = keelson.New(cfg); !s.must("configure "+p.name, err) {
		return
	}
	p.running.Store(proc)
	go proc.run(func(ctx context.Context) error {
		var observer sync.WaitGroup
		defer observer.Wait()
		observing, cancel := context.WithCancel(ctx)
		defer cancel()
		observer.Go(func() {
			if proc.cluster.Ready(observing) != nil {
				return
			}
			proc.ready.Store(true)
			s.notef("%s is ready", p.name)
			if s.workload == nil { // in TestOperations, where restores take pods back in time
				return
			}
			if s.workload.blockers.Load() > 0 {
				s.count(startedBlocked, 1)
			}
			s.observePods(observing, proc)
		})
		return proc.cluster.Run(ctx)
	})
}

// stop shuts the control plane down gracefully.
func (p *plane) stop() {
	if proc := p.running.Swap(nil); proc != nil {
		p.sim.notef("%s shuts down", p.name)
		proc.stop()
	}
}

// crash kills the control plane.
func (p *plane) crash(powerLoss bool) {
	proc := p.running.Swap(nil)
	if proc == nil {
		return
	}
	p.sim.notef("%s crashes (power loss: %t)", p.name, powerLoss)
	proc.crash(p.dir, powerLoss, func() {
		// A memory disk cannot be copied, so close the store before the other components can write during their shutdown.
		ctx, cancel := context.WithTimeout(proc.ctx, time.Nanosecond)
		defer cancel()
		if st, err := proc.cluster.Store(ctx); err == nil {
			_ = st.Close() // the process has crashed
		}
	})
}

// dialNode connects to a kubelet as the API server. Config.DialNode expects plain HTTP, so TLS is added here.
func (p *plane) dialNode(ctx context.Context, proc *planeProcess, node *corev1.Node) (net.Conn, error) {
	addr, err := nodeproxy.Address(node)
	if err != nil {
		return nil, err
	}
	ca, err := p.authority(ctx, proc.cluster)
	if err != nil {
		return nil, err
	}
	pair, err := ca.Issue(pki.Request{CommonName: "keelson-apiserver", Client: true})
	if err != nil {
		return nil, err
	}
	cert, err := pair.TLS()
	if err != nil {
		return nil, err
	}
	conn, err := proc.sockets.dial(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	secured := tls.Client(conn, &tls.Config{ServerName: node.Name, RootCAs: ca.Pool(), Certificates: []tls.Certificate{cert}})
	if err := secured.HandshakeContext(ctx); err != nil { // a lazy handshake holds a mutex, which would stop virtual time
		return nil, errors.Join(err, conn.Close())
	}
	return secured, nil
}

func (p *plane) authority(ctx context.Context, cluster *keelson.Cluster) (*pki.CA, error) {
	st, err := cluster.Store(ctx)
	if err != nil {
		return nil, err
	}
	read := func(name string) ([]byte, error) {
		if p.dir != "" {
			return os.ReadFile(filepath.Join(p.dir, "pki", name))
		}
		kv, _, err := st.Get(ctx, []byte("/keelson/authority/"+name))
		return kv.Value, err
	}
	cert, certErr := read("ca.crt")
	key, keyErr := read("ca.key")
	if err := errors.Join(certErr, keyErr); err != nil {
		return nil, err
	}
	return pki.ParseCA(cert, key)
}

// awaitPlanes checks that all running control planes become ready.
func (s *simulation) awaitPlanes() bool {
	return s.eventually("control planes start", startBound, func(context.Context) error {
		for _, p := range s.planes() {
			if proc := p.running.Load(); proc != nil && !proc.ready.Load() {
				return fmt.Errorf("%s is not ready", p.name)
			}
		}
		return nil
	})
}
