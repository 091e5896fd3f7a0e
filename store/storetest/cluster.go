package storetest

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/store"
)

// clusterTimeout bounds each wait of a Cluster.
const clusterTimeout = time.Minute

// Cluster is a replicated store whose disks and network are in memory. A test can cut its links, and stop and start its members. In a
// testing/synctest bubble, its elections and leases take no real time.
//
// Its methods fail the test on an error, such as an unknown name. Call Start and Stop from the test's goroutine; the other methods are
// safe for concurrent use.
type Cluster struct {
	t         testing.TB
	configure func(*store.Config)
	network   *network

	mu      sync.Mutex
	members []clusterMember // in order of their first start
}

type clusterMember struct {
	cfg   store.Config // what stays the same over restarts
	store *store.Store
}

// NewCluster starts a member for each name, and waits until all of them serve. They are closed when the test ends. If configure is not
// nil, it can adjust a member's Config before each start.
func NewCluster(t testing.TB, configure func(*store.Config), names ...string) *Cluster {
	t.Helper()
	require.NotEmpty(t, names, "storetest: a cluster needs the name of at least one member")
	c := &Cluster{t: t, configure: configure, network: newNetwork()}
	t.Cleanup(func() { require.NoError(t, c.close()) })
	var peers []store.Peer
	for _, name := range names {
		peers = append(peers, c.Peer(name))
	}
	for _, name := range names {
		require.NoError(t, c.open(store.Config{Name: name, Peers: peers, MemoryDisk: &store.MemoryDisk{}}))
	}
	ctx, cancel := context.WithTimeout(t.Context(), clusterTimeout)
	defer cancel()
	for _, name := range names {
		require.NoError(t, c.Member(name).Health(ctx).Err(), "storetest: member %q does not serve", name)
	}
	return c
}

// Member returns a member's store, which is closed if the member is stopped.
func (c *Cluster) Member(name string) *store.Store {
	c.t.Helper()
	m, found := c.find(name)
	require.True(c.t, found, "storetest: the cluster has no member %q", name)
	return m.store
}

// Peer returns the address that a member of this name has or will have, for [store.Store.AddMember].
func (c *Cluster) Peer(name string) store.Peer { return store.Peer{Name: name, Addr: name + ":2380"} }

// Leader waits up to a minute until a quorum confirms a Raft leader, and returns its name.
func (c *Cluster) Leader() string {
	c.t.Helper()
	for deadline := time.Now().Add(clusterTimeout); time.Now().Before(deadline); <-time.After(20 * time.Millisecond) {
		for _, m := range c.all() {
			if c.status(m).Leader && c.serves(m) && c.status(m).Leader {
				return m.cfg.Name
			}
		}
	}
	c.t.Fatalf("storetest: no member has had a quorum for %v", clusterTimeout)
	return ""
}

// Cut breaks the link between two members in both directions: its connections are closed, and new ones fail.
func (c *Cluster) Cut(a, b string) {
	c.t.Helper()
	require.NotEqual(c.t, a, b, "storetest: a link has two different members")
	l := between(c.addr(a), c.addr(b))
	c.network.change(func() { c.network.cut[l] = true })
}

// Isolate breaks all links of a member, which keeps running.
func (c *Cluster) Isolate(name string) {
	c.t.Helper()
	addr := c.addr(name)
	c.network.change(func() { c.network.isolated[addr] = true })
}

// Heal undoes every Cut and Isolate.
func (c *Cluster) Heal() {
	c.network.change(func() {
		clear(c.network.cut)
		clear(c.network.isolated)
	})
}

// Stop stops a member and keeps its disk. To the others it has crashed: a leader does not hand over. For a graceful stop, close its store.
func (c *Cluster) Stop(name string) {
	c.t.Helper()
	addr := c.addr(name)
	c.network.change(func() { delete(c.network.listeners, addr) })
	require.NoError(c.t, c.Member(name).Close())
}

// Start starts a stopped member from its disk, and returns its new store. A new name starts an empty member, which joins once its
// [Cluster.Peer] is added with AddMember.
func (c *Cluster) Start(name string) *store.Store {
	c.t.Helper()
	m, found := c.find(name)
	if found {
		require.Error(c.t, c.status(m).Failure, "storetest: member %q is already running", name)
		c.Stop(name) // a member that has failed still holds its disk
	} else {
		m.cfg = store.Config{Name: name, Peers: []store.Peer{c.Peer(name)}, Join: true, MemoryDisk: &store.MemoryDisk{}}
		for _, other := range c.all() {
			if c.status(other).Failure == nil {
				m.cfg.Peers = append(m.cfg.Peers, c.Peer(other.cfg.Name))
			}
		}
	}
	require.NoError(c.t, c.open(m.cfg))
	return c.Member(name)
}

func (c *Cluster) open(cfg store.Config) (err error) {
	m, addr := clusterMember{cfg: cfg}, c.Peer(cfg.Name).Addr
	cfg.Listener = c.network.listen(addr)
	cfg.Dial = func(ctx context.Context, to string) (net.Conn, error) { return c.network.dial(ctx, addr, to) }
	if c.configure != nil {
		c.configure(&cfg)
	}
	if m.store, err = store.Open(c.t.Context(), cfg); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if i := slices.IndexFunc(c.members, func(other clusterMember) bool { return other.cfg.Name == m.cfg.Name }); i >= 0 {
		c.members[i] = m
	} else {
		c.members = append(c.members, m)
	}
	return nil
}

func (c *Cluster) close() (err error) {
	for _, m := range slices.Backward(c.all()) {
		err = errors.Join(err, m.store.Close())
	}
	return err
}

func (c *Cluster) all() []clusterMember {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.members)
}

func (c *Cluster) find(name string) (clusterMember, bool) {
	for _, m := range c.all() {
		if m.cfg.Name == name {
			return m, true
		}
	}
	return clusterMember{}, false
}

// addr returns the address of a member, which must exist.
func (c *Cluster) addr(name string) string {
	c.t.Helper()
	return c.Peer(c.Member(name).Name()).Addr
}

func (c *Cluster) status(m clusterMember) store.Status {
	status, err := m.store.Status(c.t.Context())
	require.NoError(c.t, err)
	return status
}

func (c *Cluster) serves(m clusterMember) bool {
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Second)
	defer cancel()
	_, err := m.store.Revision(ctx)
	return err == nil
}
