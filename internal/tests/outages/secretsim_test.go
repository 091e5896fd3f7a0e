package outages

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/plane/membership"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

var (
	secretSeeds = flag.Int("secret-seeds", 0, "how many seeds TestSecretSimulation runs; 0 means one, or three with long tests")
	secretSeed  = flag.Uint64("secret-seed", 1, "the first of them")
)

// TestSecretSimulation starts replicas in a random order, and then partitions, restarts and wipes them while they take writes. A disk is
// wiped at any moment, from the first start on, but only while no other one is being replaced: a second loss takes Recover.
func TestSecretSimulation(t *testing.T) {
	seeds := *secretSeeds
	if seeds == 0 {
		seeds = testenv.Size(t, 1, 3)
	}
	for seed := range uint64(seeds) {
		t.Run(fmt.Sprint(*secretSeed+seed), func(t *testing.T) {
			inDeployment(t, func(t *testing.T, d *deployment) {
				s := &simulation{deployment: d, random: rand.New(rand.NewPCG(*secretSeed+seed, 0))}
				s.run()
			})
		})
	}
}

type simulation struct {
	*deployment
	random *rand.Rand
	wiped  string // the host that has not been ready since it was wiped

	writing      sync.WaitGroup
	mu           sync.Mutex
	acknowledged []string
	clusters     map[uint64]bool // that have acknowledged a write
}

func (s *simulation) run() {
	s.clusters = map[uint64]bool{}
	for _, i := range s.random.Perm(len(s.hosts)) {
		s.pause()
		s.start(s.hosts[i])
	}
	for step := range 12 {
		s.pause()
		s.disturb()
		for host, r := range s.running {
			s.writing.Go(func() { s.write(r, fmt.Sprintf("%s-%d", host, step)) })
		}
	}

	s.Silence(nil)
	s.up()
	s.writing.Wait()
	s.write(s.running["x"], "last")
	s.requireOneCluster()
	s.requireWritten(append(s.acknowledged, "last")...)
	require.Len(s.t, s.clusters, 1)
	s.t.Logf("%d writes were acknowledged", len(s.acknowledged))
}

// pause is often short enough to interrupt a founding or a join.
func (s *simulation) pause() {
	limits := []time.Duration{200 * time.Millisecond, 2 * time.Second, 20 * time.Second}
	time.Sleep(time.Duration(s.random.Int64N(int64(limits[s.random.IntN(len(limits))]))))
}

func (s *simulation) disturb() {
	host, other := s.hosts[s.random.IntN(3)], s.hosts[s.random.IntN(3)]
	switch action := s.random.IntN(6); {
	case action == 0:
		s.t.Log("repair")
		s.Silence(nil)
	case action == 1:
		s.t.Log("cut", host, "from", other)
		s.Silence(func(a, b string) bool { return a == host && b == other && a != b })
	case action == 2:
		s.t.Log("restart", host)
		s.stop(host)
		s.start(host)
	case s.mayLose(host):
		s.t.Log("isolate", other, "and wipe", host)
		s.Silence(func(a, b string) bool { return a == other && b != other })
		s.pause()
		s.wipe(host)
		s.wiped = host
		s.start(host)
	default:
		s.Silence(nil)
	}
}

// mayLose reports whether the cluster can do without the disk of a host.
func (s *simulation) mayLose(host string) bool {
	if s.wiped == "" || s.wiped == host {
		return true
	}
	state, err := membership.Load(filepath.Join(s.dir, s.wiped))
	require.NoError(s.t, err)
	return state != nil && !state.Joining && !state.Founding
}

func (s *simulation) write(r *replica, name string) {
	if r.write(name) != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.acknowledged = append(s.acknowledged, name)
	if st, err := r.Store(context.Background()); err == nil {
		s.clusters[st.Position().ClusterID] = true
	}
}
