package clustersim_test

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
	"github.com/keelson-dev/keelson/store"
)

var memberHosts = []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"}

// server is the machine of a fleet's member.
type server struct {
	fleet           *fleet
	name, host, dir string
	join            *controlplane.JoinConfig // nil until a restore, since members without TLS take less CPU time
	disk            *store.MemoryDisk        // may be nil; join replaces it
	running         atomic.Pointer[serverProcess]
}

type serverProcess struct {
	*process
	plane *controlplane.ControlPlane
	self  controlplane.Self
}

// start starts the member unless it runs. It does not wait for it.
func (s *server) start() {
	if s.running.Load() != nil {
		return
	}
	f := s.fleet
	proc := &serverProcess{process: f.newProcess(s.name, s.host)}
	cfg := controlplane.Config{
		DataDir: s.dir, Listener: proc.sockets.listen(apiPort), Hosts: []string{s.host}, Logger: f.logger(s.name), Self: &proc.self,
		Kinds: fleetKinds(), Agents: f.agentPools(proc.sockets.dial), CertificateLifetime: f.lifetime,
	}
	if f.service != nil {
		f.service.configureMember(&cfg)
	}
	if s.join != nil {
		cfg.Join = *s.join
		cfg.Join.Dial = proc.sockets.dial
	} else {
		cfg.Store = func(c *store.Config) { c.AllowPlaintext = true } // the simulated network has TCP addresses
		cfg.Member = &controlplane.MemberConfig{
			Name: s.name, Disk: s.disk, Listener: proc.sockets.listen(peerPort),
			Dial: func(ctx context.Context, addr string) (net.Conn, error) { return proc.sockets.dial(ctx, "tcp", addr) },
		}
		for i, host := range memberHosts[:len(f.servers)] {
			cfg.Member.Peers = append(cfg.Member.Peers, store.Peer{Name: f.servers[i].name, Addr: net.JoinHostPort(host, peerPort)})
		}
	}
	var err error
	if proc.plane, err = controlplane.New(cfg); !f.must("configure "+s.name, err) {
		return
	}
	s.running.Store(proc)
	f.launch(proc.process, func(ctx context.Context) error {
		var observers sync.WaitGroup
		defer observers.Wait()
		observing, cancel := context.WithCancel(ctx)
		defer cancel()
		for _, k := range unitKinds {
			observers.Go(func() { f.observeUnits(observing, proc, k) })
		}
		if f.service != nil {
			observers.Go(func() { f.service.serveInMember(observing, proc) })
		}
		return proc.plane.Run(ctx)
	})
}

func fleetKinds() []*kind.Kind {
	return []*kind.Kind{workers.Kind(), jobs.Kind(), daemons.Kind(), unitSets.Kind()}
}

// agentPools returns the declarations of the application's current release.
func (f *fleet) agentPools(dial dialFunc) []controlplane.Agents {
	needs := func(u *unit) agent.Needs { return u.Spec.Needs }
	if f.service != nil && f.service.newRelease.Load() {
		needs = needsOfNewRelease
	} else if f.orders != nil {
		needs = hideStoredData
	}
	limits := plugins.Quota{limitedNamespace: {"cpu": *resource.NewQuantity(quotaCPUs, resource.DecimalSI)}}
	quota := scheduler.Plugin(limits)
	if f.quotaPreempts() {
		quota = limits.WithPreemption()
	}
	return []controlplane.Agents{{
		Kind: workers.Kind(), Timeout: f.timeout, ReserveAfter: f.reserveAfter, Dial: dial,
		Offer: agent.Offers(func(w *worker) agent.Offer {
			return agent.Offer{Resources: w.Status.Capacity, Devices: w.Status.Devices}
		}),
		Runs: []agent.AnyUnits{
			agent.Units[*unit]{Kind: jobs, Needs: needs}, agent.Units[*unit]{Kind: daemons, Needs: needs, Sets: unitSets.Kind()},
		},
		Stages: []scheduler.Plugin{quota},
	}}
}

// quotaPreempts draws no random number, so that each seed keeps its other choices.
func (f *fleet) quotaPreempts() bool { return f.seed%2 == 1 }

// configureMember adds the application's controller, and what the trigger needs.
func (s *service) configureMember(cfg *controlplane.Config) {
	cfg.Controllers = append(cfg.Controllers, s.loops.addController)
	if s.trigger.agentWatches {
		cfg.Authorizers = append(cfg.Authorizers, &s.loops)
	}
}

func (s *server) stop() {
	if proc := s.running.Swap(nil); proc != nil {
		s.fleet.notef("%s shuts down", s.name)
		proc.stop()
	}
}

func (s *server) crash(powerLoss bool) {
	proc := s.running.Swap(nil)
	if proc == nil {
		return
	}
	if s.disk != nil && s.join == nil { // which cannot be copied
		s.fleet.must("create "+s.dir, os.MkdirAll(s.dir, 0o700))
		proc.crashed.Store(true)
		proc.sockets.kill(powerLoss)
		ctx, cancel := context.WithTimeout(proc.ctx, time.Nanosecond)
		defer cancel()
		if st, err := proc.plane.Store(ctx); err == nil {
			_ = st.Close() // the process has crashed
		}
	}
	s.dir = s.fleet.kill(proc.process, s.dir, powerLoss)
	if powerLoss {
		s.fleet.powerCuts.Add(1)
		s.fleet.data.memberLosesPower()
	}
}

// fillDisk does nothing unless the member has a disk in memory.
func (s *server) fillDisk() {
	if s.disk != nil && s.join == nil {
		s.fleet.notef("the disk of %s is full", s.name)
		s.fleet.fullMember = true
		s.disk.SetFull(true)
	}
}

// observeUnits passes every version of a unit that one member shows to the history, until ctx is canceled.
func (f *fleet) observeUnits(ctx context.Context, proc *serverProcess, k kind.Type[*unit]) {
	for ; ctx.Err() == nil; sleep(ctx, 100*time.Millisecond) {
		watcher, err := client.For(proc.plane.Client(), k).Watch(ctx)
		if err != nil {
			continue
		}
		previous, bounds := map[types.UID]*unit{}, newSetBounds(f)
		for event, err := watcher.Next(ctx); err == nil && !proc.crashed.Load(); event, err = watcher.Next(ctx) {
			u, ok := event.Object.(*unit)
			if !ok || event.Type == client.Bookmark {
				continue
			}
			old := previous[u.UID]
			previous[u.UID] = u
			f.history.observe(old, u, event.Type == client.Deleted)
			f.groups.observe(u)
			if u.Spec.Program != nil {
				f.service.record.observe(u, event.Type == client.Deleted)
			}
			bounds.observe(u, event.Type == client.Deleted)
			if old != nil && u.Status.Starts > old.Status.Starts {
				f.startRecorded(u)
			}
		}
		_ = watcher.Close() // faults end watches
	}
}

func (f *fleet) awaitServers() bool {
	return f.eventually("members start", startBound, func(ctx context.Context) error {
		for i := range f.servers {
			if proc := f.servers[i].running.Load(); proc != nil {
				if err := proc.plane.Ready(ctx); err != nil {
					return fmt.Errorf("%s: %w", proc.name, err)
				}
			}
		}
		return nil
	})
}

// addMembers joins the other members to the first.
func (f *fleet) addMembers() {
	token, err := f.servers[0].running.Load().plane.MemberToken(f.ctx, time.Hour)
	f.must("create a member token", err)
	for i := 1; i < len(f.servers) && f.ctx.Err() == nil; i++ {
		s := &f.servers[i]
		s.dir = f.newDir()
		s.join = &controlplane.JoinConfig{Servers: f.serverURLs()[:1], CAHash: f.caHash, Token: token, Name: fmt.Sprint(s.name, "-", f.dirs)}
		s.start()
		f.awaitServers()
	}
}

func (f *fleet) takeBackup() {
	f.data.backupBegins()
	f.eventually("a backup is taken", startBound, func(ctx context.Context) error {
		if err := f.noteVersions(ctx); err != nil {
			return err
		}
		var file bytes.Buffer
		f.backupLacksEphemeral = f.lacksEphemeralAgent(ctx)
		err := f.servers[0].running.Load().plane.Backup(ctx, &file, controlplane.BackupOptions{})
		f.backup, f.backupLacksEphemeral = file.Bytes(), f.backupLacksEphemeral || f.lacksEphemeralAgent(ctx)
		return err
	})
	f.notef("a backup was taken")
}

// lacksEphemeralAgent reports whether the object of that agent was deleted, as it is when the agent is lost.
func (f *fleet) lacksEphemeralAgent(ctx context.Context) bool {
	_, err := client.For(f.client(), workers).Get(ctx, "", ephemeralAgent)
	return apierrors.IsNotFound(err)
}

// restore replaces the cluster by one from the backup, as the manual describes. The agents' partitions stay.
func (f *fleet) restore() {
	if f.backup == nil {
		return
	}
	f.crashServers()
	f.history.restored()
	f.data.restored()
	if f.backupLacksEphemeral {
		f.mustRejoin.Store(true)
	}
	first := &f.servers[0]
	first.dir, first.join = f.newDir(), &controlplane.JoinConfig{}
	_, err := controlplane.Restore(f.ctx, bytes.NewReader(f.backup), first.dir, nil, controlplane.BackupOptions{})
	f.must("restore", err)
	f.backup = nil
	for _, host := range memberHosts {
		f.net.unblock(routesTo(host)...)
	}
	first.start()
	if f.awaitServers() {
		f.addMembers()
	}
}

func (f *fleet) serverURLs() (urls []string) {
	for _, host := range memberHosts[:len(f.servers)] {
		urls = append(urls, "https://"+host+":"+apiPort)
	}
	return urls
}

// routesTo returns the routes from the members to a host.
func routesTo(host string) (routes []route) {
	for _, from := range memberHosts {
		if from != host {
			routes = append(routes, route{from, host})
		}
	}
	return routes
}
