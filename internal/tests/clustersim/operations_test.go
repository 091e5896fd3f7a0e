package clustersim_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/plane/membership"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/store"
	"github.com/keelson-dev/keelson/store/wal"
)

func TestOperations(t *testing.T) {
	totals, done := runSeeds(t, cmp.Or(*seeds, testenv.Size[uint64](t, 1, 2)), func(s *simulation) { newSite(s).run() })
	if done < effectSeeds {
		return
	}
	for _, i := range incidents {
		require.Positive(t, totals[i.name], "%d seeds never covered: %s", done, i.name)
	}
	for _, name := range siteEffects {
		require.Positive(t, totals[name], "%d seeds never covered: %s", done, name)
	}
}

const (
	handedOver      = "leader handed over"
	allMoved        = "all members moved"
	addressesSwap   = "members swapped addresses"
	removalRejected = "removal rejected"
	revertedRejoins = "reverted member rejoined"
	keptCommitted   = "member stopped and kept committed entries"
	twinStopped     = "one of two copies stopped"
	writeUndone     = "acknowledged write undone by a restore"
	diskTimedOut    = "member exited because its disk hangs"
)

var siteEffects = []string{
	writeAcknowledged, handedOver, allMoved, addressesSwap, removalRejected, revertedRejoins, keptCommitted, twinStopped, writeUndone,
	diskTimedOut,
}

// incident is a fault together with what the manual tells an operator to do about it. It begins with three healthy members, and ends
// with a cluster that has quorum.
type incident struct {
	name string
	run  func(*site)
}

var incidents = []incident{
	{"closed port", (*site).closePort},
	{"changed addresses", (*site).changeAddresses},
	{"second restore", (*site).restoreTwice},
	{"concurrent removals", (*site).removeConcurrently},
	{"slow disk", (*site).slowDownDisk},
	{"reverted directory with a stale quorum", (*site).revertWithStaleQuorum},
	{"reverted directory", (*site).revertDirectory},
	{"copied directory", (*site).copyDirectory},
	{"removal during joins", (*site).removeDuringJoins},
	{"restore", (*site).restoreOnce},
	{"recovery from a survivor", (*site).loseQuorum},
	{"recovery from a copy", (*site).recoverCopyTwice},
}

// site is the scenario of an operator's incidents: members that join by token, and behind their load balancer a node and remote informers.
type site struct {
	*simulation
	writer   *writer
	watchers *watchers

	hosts, dirs int          // how many were allocated
	connections atomic.Int64 // that the load balancer has passed on
	retired     []*plane     // machines that are no longer members, and may still run
}

func newSite(s *simulation) *site {
	s.net = newNetwork(s, pick(s.rand, 0, time.Millisecond, 5*time.Millisecond))
	o := &site{simulation: s, writer: newWriter(s)}
	s.net.balance = o.balance
	s.members.Store(new([]*plane))
	return o
}

func (o *site) run() {
	var operator sync.WaitGroup
	operator.Go(o.operate)
	operator.Wait()
	o.count("virtual seconds", int(time.Since(o.start).Seconds()))
	o.shutDownSite()
}

// eventually, awaitPlanes and must are the simulation's, but they end the operator's goroutine at a failure, as testing.T.FailNow does.
func (o *site) eventually(what string, bound time.Duration, check func(context.Context) error) {
	exitUnless(o.simulation.eventually(what, bound, check))
}

func (o *site) awaitPlanes()                { exitUnless(o.simulation.awaitPlanes()) }
func (o *site) must(what string, err error) { exitUnless(o.simulation.must(what, err)) }

func exitUnless(ok bool) {
	if !ok {
		runtime.Goexit()
	}
}

func (o *site) operate() {
	o.startSite()
	for round := range rounds {
		i := pick(o.rand, incidents...)
		if round == 0 { // the seeds take turns
			i = incidents[o.seed%uint64(len(incidents))]
		}
		o.sleep(o.raceOrSpan(2 * time.Second))
		o.notef("INCIDENT: %s", i.name)
		i.run(o)
		o.count(i.name, 1)
		o.net.heal()
		o.resize(3)
		o.checkMembers()
	}
	o.checkClients()
}

func (o *site) shutDownSite() {
	o.writer.stop()
	o.watchers.stop()
	o.net.heal()
	for _, n := range o.nodes {
		n.stop()
		n.runtime.close()
	}
	for _, p := range slices.Concat(o.planes(), o.retired) {
		p.stop()
	}
	time.Sleep(time.Minute) // for timeouts that are already running; synctest reports the goroutines that are left then
}

func (o *site) startSite() {
	first := o.newPlane()
	first.name = store.FirstMember
	o.setMembers(first)
	first.start()
	o.awaitPlanes()
	var err error
	o.caHash, err = first.cluster().CAHash(o.ctx)
	o.must("get the CA hash", err)
	o.joinToken, err = first.cluster().JoinToken(o.ctx, forever)
	o.must("create a join token", err)
	o.watchers = startWatchers(o.simulation, first.cluster())
	n := newNode(o.simulation, 1)
	n.servers = []string{apiURL(balancerHost)}
	o.nodes = []*node{n}
	n.start()
	o.joinToken = "" // the node's certificates must survive everything
	o.eventually("the node becomes ready", startBound, o.nodesReady)
	o.writer.start()
	o.resize(3)
}

func apiURL(host string) string { return "https://" + host + ":" + apiPort }

func (o *site) newHost() string {
	o.hosts++
	return fmt.Sprint("10.0.0.", o.hosts)
}

func (o *site) newDir() string {
	o.dirs++
	return filepath.Join(o.dir, fmt.Sprint(o.dirs))
}

// newPlane returns a machine with a new name, address and directory.
func (o *site) newPlane() *plane {
	p := &plane{sim: o.simulation, host: o.newHost(), dir: o.newDir()}
	p.name = fmt.Sprint("member-", o.hosts)
	p.adjust = func(cfg *keelson.Config) {
		cfg.Hosts = append(cfg.Hosts, balancerHost)
		cfg.BuiltinControllers = []string{"serviceaccount", "bootstraptoken", "certificate", "nodelifecycle"} // the others only take CPU time
		cfg.Store = func(cfg *store.Config) {
			cfg.OpenLog = func(dir string) (store.LogStore, error) {
				log, err := wal.Open(dir)
				if err != nil {
					return nil, err
				}
				return slowLog{log.(walStore), &p.diskDelay}, nil
			}
		}
	}
	return p
}

// walStore is all that package wal's log store implements.
type walStore interface {
	store.LogStore
	store.LogNamer
	store.LogSizer
	store.LogShrinker
	store.LogPresence
}

// slowLog is a log store on a disk that can become slow.
type slowLog struct {
	walStore
	delay *atomic.Int64
}

func (l slowLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

func (l slowLog) StoreLogs(entries []*raft.Log) error {
	for left := time.Duration(l.delay.Load()); left > 0 && l.delay.Load() > 0; left -= time.Second { // a repair ends it within a second
		time.Sleep(min(left, time.Second))
	}
	return l.walStore.StoreLogs(entries)
}

// balance takes turns among the members that have become ready. Like a real load balancer, it is slow to notice their faults.
func (o *site) balance() string {
	if ready := o.readyProcesses(); len(ready) > 0 {
		return ready[int(o.connections.Add(1))%len(ready)].sockets.host
	}
	return "10.0.0.0" // refuses connections
}

func (s *simulation) readyProcesses() (ready []*planeProcess) {
	for _, p := range s.planes() {
		if proc := p.running.Load(); proc != nil && proc.ready.Load() && !proc.exited() {
			ready = append(ready, proc)
		}
	}
	return ready
}

// setMembers records which machines are the members. Those that were before are stopped at the end at the latest.
func (o *site) setMembers(members ...*plane) {
	o.retired = append(o.retired, o.except(members...)...)
	o.members.Store(&members)
}

func (o *site) except(these ...*plane) []*plane {
	return slices.DeleteFunc(slices.Clone(o.planes()), func(p *plane) bool { return slices.Contains(these, p) })
}

func (o *site) shuffled() []*plane {
	all := slices.Clone(o.planes())
	o.rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

// halt stops a member gracefully, or kills it.
func (o *site) halt(p *plane) {
	if o.rand.IntN(2) == 0 {
		p.stop()
	} else {
		p.crash(o.rand.IntN(2) == 0)
	}
}

// beginJoin starts a new member that joins through a running one.
func (o *site) beginJoin(through *plane) *plane {
	added := o.newPlane()
	added.join = controlplane.JoinConfig{Servers: []string{apiURL(through.host)}, CAHash: o.caHash, Name: added.name}
	o.eventually("a member token is issued", startBound, func(ctx context.Context) (err error) {
		added.join.Token, err = through.cluster().MemberToken(ctx, time.Hour)
		return err
	})
	o.setMembers(append(slices.Clone(o.planes()), added)...)
	added.start()
	added.join = controlplane.JoinConfig{} // it must come back without a token
	return added
}

// resize adds or removes members, one at a time. All members must be running.
func (o *site) resize(size int) {
	for o.awaitPlanes(); len(o.planes()) != size; o.awaitPlanes() {
		if len(o.planes()) < size {
			o.beginJoin(o.anyPlane())
		} else {
			o.remove(o.anyPlane())
		}
	}
}

// remove removes a member, whether or not it runs. The others must be running.
func (o *site) remove(old *plane) {
	if proc := old.running.Load(); proc != nil {
		proc.mayEnd.Store(true)
	}
	through := o.otherPlane(old)
	o.eventually(old.name+" is removed", startBound, func(ctx context.Context) error {
		if err := through.cluster().RemoveMember(ctx, old.name); !errors.Is(err, membership.ErrNotFound) { // or an earlier attempt succeeded
			return err
		}
		return nil
	})
	o.setMembers(o.except(old)...)
	old.stop()
}

// leader returns the member that leads the store.
func (o *site) leader() (found *plane) {
	o.eventually("a member leads", startBound, func(ctx context.Context) error {
		for _, p := range o.livePlanes() {
			if status, err := storeStatus(ctx, p); err == nil && status.Leader {
				found = p
				return nil
			}
		}
		return errors.New("none does")
	})
	return found
}

func storeStatus(ctx context.Context, p *plane) (store.Status, error) {
	st, err := p.cluster().Store(ctx)
	if err != nil {
		return store.Status{}, err
	}
	return st.Status(ctx)
}

const membersAgree = "the members find each other"

// checkMembers checks that every member lists exactly the members, at their current addresses, as healthy voters.
func (o *site) checkMembers() {
	want := map[string]string{}
	for _, p := range o.planes() {
		want[p.name] = p.host + ":" + apiPort
	}
	for _, p := range o.planes() {
		o.eventually(membersAgree, startBound, func(ctx context.Context) error {
			members, err := p.cluster().Members(ctx)
			got := map[string]string{}
			for _, m := range members {
				if got[m.Name] = m.Address; !m.Healthy || !m.Voter {
					err = errors.Join(err, fmt.Errorf("%s lists %+v", p.name, m))
				}
			}
			if !maps.Equal(got, want) {
				err = errors.Join(err, fmt.Errorf("%s lists %v, want %v", p.name, got, want))
			}
			return err
		})
	}
}
