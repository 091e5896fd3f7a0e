package controller

import (
	"context"
	"crypto/rand"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	coordinationv1 "k8s.io/api/coordination/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// cuttable is a client that can be cut off from its server: requests hang until their context ends, as over a network.
type cuttable struct {
	client.Client
	cut atomic.Bool
}

func (c *cuttable) Do(ctx context.Context, req *client.Request) (*client.Response, error) {
	if c.cut.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return c.Client.Do(ctx, req)
}

type candidate struct {
	manager *Manager
	link    *cuttable
	stop    context.CancelFunc
	done    chan error
	leads   atomic.Bool
}

// elect starts n managers that count how many lead at once.
func elect(t *testing.T, f *fake, n int, leaders *atomic.Int32) []*candidate {
	var out []*candidate
	for range n {
		c := &candidate{link: &cuttable{Client: f}, done: make(chan error, 1)}
		m, err := NewManager(c.link, ManagerConfig{LeaderElection: &LeaderElection{Name: "test", Identity: rand.Text()}})
		require.NoError(t, err)
		c.manager = m
		m.Add(RunnableFunc(func(ctx context.Context) error {
			if leaders.Add(1) > 1 {
				t.Error("two leaders")
			}
			c.leads.Store(true)
			<-ctx.Done()
			<-time.After(time.Second) // a reconcile that takes a while to end
			c.leads.Store(false)
			leaders.Add(-1)
			return nil
		}))
		var ctx context.Context
		ctx, c.stop = context.WithCancel(t.Context())
		go func() { c.done <- m.Run(ctx) }()
		out = append(out, c)
	}
	return out
}

func TestLeaderElectionFailsOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var leaders atomic.Int32
		all := elect(t, newFake(), 2, &leaders)
		<-time.After(time.Minute)
		first, second := all[0], all[1]
		if second.leads.Load() {
			first, second = second, first
		}
		require.True(t, first.leads.Load())
		require.False(t, second.leads.Load())

		first.link.cut.Store(true)
		cut := time.Now()
		err := <-first.done
		require.ErrorIs(t, err, ErrLeadershipLost)
		require.Less(t, time.Since(cut), 15*time.Second+3*time.Second, "it stops, and gives up releasing, in time")
		<-second.manager.Leading()
		const pause = 3 * time.Second // the longest between two looks at the lease: one to see the last renewal, one after it expired
		require.LessOrEqual(t, time.Since(cut), 15*time.Second+2*pause)
		<-time.After(time.Minute)
		require.True(t, second.leads.Load())
		second.stop()
		require.NoError(t, <-second.done)
	})
}

// delayed is a client that delays the response to its first write, and is cut off afterwards.
type delayed struct {
	cuttable
	delay time.Duration
}

func (c *delayed) Do(ctx context.Context, req *client.Request) (*client.Response, error) {
	resp, err := c.cuttable.Do(ctx, req)
	if err == nil && req.Verb == client.Create {
		c.cut.Store(true)
		pause(ctx, c.delay)
	}
	return resp, err
}

func TestLateResponseDoesNotExtendATerm(t *testing.T) {
	for _, delay := range []time.Duration{9 * time.Second, 11 * time.Second, time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			link := &delayed{cuttable: cuttable{Client: newFake()}, delay: delay}
			e, err := newElection(link, LeaderElection{Name: "test", RetryPeriod: 7 * time.Second}, zap.NewNop())
			require.NoError(t, err)
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			began := time.Now()
			if delay > e.cfg.RenewDeadline {
				require.ErrorIs(t, e.acquire(ctx), context.DeadlineExceeded)
				return
			}
			require.NoError(t, e.acquire(ctx))
			require.ErrorIs(t, e.renew(ctx), ErrLeadershipLost)
			require.Equal(t, e.cfg.RenewDeadline, time.Since(began))
		})
	}
}

// sluggish is a client that delays the response to each write.
type sluggish struct {
	client.Client
	delay time.Duration
}

func (c sluggish) Do(ctx context.Context, req *client.Request) (*client.Response, error) {
	resp, err := c.Client.Do(ctx, req)
	if req.Verb != client.Get {
		pause(ctx, c.delay)
	}
	return resp, err
}

func TestCandidateThatIsTooSlowToLeadLeavesTheLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake()
		slow, err := newElection(sluggish{Client: f, delay: 10100 * time.Millisecond}, LeaderElection{Name: "test"}, zap.NewNop())
		require.NoError(t, err)
		standby, err := newElection(f, LeaderElection{Name: "test"}, zap.NewNop())
		require.NoError(t, err)

		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		result := make(chan error, 1)
		go func() { result <- slow.acquire(ctx) }()
		synctest.Wait()
		require.NoError(t, standby.acquire(ctx))
		require.ErrorIs(t, <-result, context.DeadlineExceeded)
	})
}

func TestLeaderReleasesTheLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake()
		var leaders atomic.Int32
		all := elect(t, f, 3, &leaders)
		ended := 0
		for range all {
			<-time.After(10 * time.Second)
			for _, c := range all {
				if c.leads.Load() {
					stopped := time.Now()
					c.stop()
					require.NoError(t, <-c.done)
					require.Equal(t, time.Second, time.Since(stopped), "the runnable took a second to end")
					ended++
					break
				}
			}
		}
		require.Equal(t, 3, ended, "each led, without waiting for a lease to expire")
		lease, err := client.For(f, kind.Lease).Get(t.Context(), "kube-system", "test")
		require.NoError(t, err)
		require.Empty(t, *lease.Spec.HolderIdentity)
		require.EqualValues(t, 2, *lease.Spec.LeaseTransitions, "three leaders, two changes")
	})
}

func TestStolenLeaseEndsTheManager(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake()
		var leaders atomic.Int32
		c := elect(t, f, 1, &leaders)[0]
		<-c.manager.Leading()
		lease, err := client.For(f, kind.Lease).Get(t.Context(), "kube-system", "test")
		require.NoError(t, err)
		lease = kind.Lease.Copy(lease)
		*lease.Spec.HolderIdentity = "thief"
		_, err = client.For(f, kind.Lease).Update(t.Context(), lease)
		require.NoError(t, err)
		require.ErrorIs(t, <-c.done, ErrLeadershipLost)
		lease, err = client.For(f, kind.Lease).Get(t.Context(), "kube-system", "test")
		require.NoError(t, err)
		require.Equal(t, "thief", *lease.Spec.HolderIdentity, "a lease that is somebody else's is left alone")
	})
}

// A leader that went on after its Lease was reset would keep renewing it, while all its writes are fenced off.
func TestResetLeaseEndsTheManager(t *testing.T) {
	for _, how := range []string{"deleted", "released"} {
		t.Run(how, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFake()
				leases := client.For(f, kind.Lease)
				lease := kind.Lease.New()
				lease.Namespace, lease.Name, lease.Spec.LeaseTransitions = "kube-system", "test", new(int32(3))
				_, err := leases.Create(t.Context(), lease)
				require.NoError(t, err)
				c := elect(t, f, 1, new(atomic.Int32))[0]
				<-c.manager.Leading()
				if how == "deleted" {
					err = leases.Delete(t.Context(), "kube-system", "test")
				} else {
					_, err = leases.Mutate(t.Context(), "kube-system", "test", func(l *coordinationv1.Lease) error {
						l.Spec.HolderIdentity = nil
						return nil
					})
				}
				require.NoError(t, err)
				defer time.AfterFunc(time.Minute, c.stop).Stop()
				require.ErrorIs(t, <-c.done, ErrLeadershipLost)
			})
		})
	}
}

// TestOneLeaderUnderFaults cuts links at random for a long time: never two leaders, and a leader at the end.
func TestOneLeaderUnderFaults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake()
		var leaders atomic.Int32
		alive := elect(t, f, 3, &leaders)
		lost := 0
		for range 20 {
			<-time.After(30 * time.Second)
			for i, c := range alive {
				if !c.leads.Load() {
					continue
				}
				c.link.cut.Store(true)
				err := <-c.done
				require.True(t, errors.Is(err, ErrLeadershipLost), "%v", err)
				lost++
				alive[i] = elect(t, f, 1, &leaders)[0]
			}
		}
		require.Greater(t, lost, 10)
		<-time.After(time.Minute)
		require.EqualValues(t, 1, leaders.Load())
		for _, c := range alive {
			c.stop()
			require.NoError(t, <-c.done)
		}
	})
}

func TestStandbyIsWarm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake()
		var leaders atomic.Int32
		all := elect(t, f, 1, &leaders)
		<-all[0].manager.Leading()
		standby, err := NewManager(f, ManagerConfig{LeaderElection: &LeaderElection{Name: "test"}})
		require.NoError(t, err)
		cms := InformerFor(standby, kind.ConfigMap)
		runs(t, standby)
		create(t, f, configMap("a", "b", "1"))
		require.NoError(t, cms.WaitRevision(t.Context(), 3))
		_, ok := cms.Get("a", "b")
		require.True(t, ok)
		all[0].stop()
		require.NoError(t, <-all[0].done)
	})
}

func TestLeaderElectionConfig(t *testing.T) {
	for want, cfg := range map[string]LeaderElection{
		"Name":          {},
		"LeaseDuration": {Name: "a", LeaseDuration: time.Millisecond},
		"RenewDeadline": {Name: "a", RenewDeadline: time.Minute},
		"RetryPeriod":   {Name: "a", RetryPeriod: time.Minute},
	} {
		_, err := NewManager(newFake(), ManagerConfig{LeaderElection: &cfg})
		require.ErrorContains(t, err, want)
	}
}
