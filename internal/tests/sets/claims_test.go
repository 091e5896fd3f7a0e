package sets_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

func claimWith(ctx context.Context, c client.Client, id string, wait time.Duration, change func(*server)) (*server, error) {
	units := agent.Units[*server]{Kind: servers, Sets: sets.Kind()}
	return agent.Claim(ctx, c, units, agent.ClaimRequest{Namespace: "default", Set: "web", ID: id, Wait: wait}, change)
}

func (f *farm) tryClaim(id string, wait time.Duration, change func(*server)) (*server, error) {
	return claimWith(f.t.Context(), f.Client(), id, wait, change)
}

func (f *farm) claim(id string, change func(*server)) *server {
	f.t.Helper()
	s, err := f.tryClaim(id, 0, change)
	require.NoError(f.t, err)
	return s
}

func (f *farm) releaseClaim(s *server) {
	require.NoError(f.t, client.For(f.Client(), servers).Delete(f.t.Context(), s.Namespace, s.Name))
}

func (f *farm) claimedSet() *set {
	s, err := client.For(f.Client(), sets).Get(f.t.Context(), "default", "web")
	require.NoError(f.t, err)
	return s
}

func claimToStay(s *server) { s.Spec.Needs.Policy.OnLost = agent.Stay }

func TestClaimChangesAUnitAndIsRepeatable(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 5)
		f.create(setSpec{Replicas: new(int32(2))})
		first := f.claim("one", func(s *server) { s.Labels["tenant"], s.Spec.Needs.Priority = "x", 7 })
		require.Equal(t, "x", first.Labels["tenant"])
		require.Equal(t, serverSpec{Version: "1", Needs: agent.Needs{Resources: oneSlot, Priority: 7}}, first.Spec)

		f.RestartControlPlane()
		again := f.claim("one", func(s *server) { s.Labels["tenant"] = "y" })
		require.Equal(t, first.ResourceVersion, again.ResourceVersion)
		require.NotEqual(t, first.Name, f.claim("", nil).Name)
		_, err := f.tryClaim("", 0, nil)
		require.ErrorIs(t, err, agent.ErrNoFreeUnit)
		require.True(t, apierrors.IsTooManyRequests(err))
		f.Advance(time.Minute)
		require.EqualValues(t, 2, f.claimedSet().Status.BusyReplicas)
		require.EqualValues(t, 1, f.claim("one", nil).Status.Starts)

		_, err = client.For(f.Client(), servers).Mutate(t.Context(), "default", first.Name, func(s *server) error {
			delete(s.Labels, agent.ClaimLabel)
			return nil
		})
		require.ErrorContains(t, err, "delete the unit to release it")
		f.releaseClaim(first)
		next, err := f.tryClaim("one", 10*time.Second, nil)
		require.NoError(t, err)
		require.NotEqual(t, first.Name, next.Name)
	})
}

func TestClaimIsTheCallersOwnWrite(t *testing.T) {
	var mu sync.Mutex
	var audited []string
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 5)
		f.create(setSpec{Replicas: new(int32(3))})
		as := func(name string) client.Client { return f.ControlPlane().ClientFor(authn.User{Name: name}) }
		for user, want := range map[string]string{"nobody": "fleets/keelson-claim", "barred": "is barred", "unwelcome": "not welcome"} {
			_, err := claimWith(t.Context(), as(user), "id", 0, nil)
			require.ErrorContains(t, err, want)
		}
		alice, err := claimWith(t.Context(), as("alice"), "id", 0, nil)
		require.NoError(t, err)
		again, err := claimWith(t.Context(), as("alice"), "id", 0, nil)
		require.NoError(t, err)
		require.Equal(t, alice.Name, again.Name)
		bob, err := claimWith(t.Context(), as("bob"), "id", 0, nil)
		require.NoError(t, err)
		require.NotEqual(t, alice.Name, bob.Name)
		for _, s := range f.servers() {
			_, err = client.For(as("bob"), servers).Mutate(t.Context(), "default", s.Name, func(s *server) error {
				s.Labels[agent.ClaimLabel] = "forged"
				return nil
			})
			require.True(t, apierrors.IsForbidden(err), "%v", err)
		}
		f.claim("", nil) // the rejected claims have left it free

		f.Advance(time.Second)
		mu.Lock()
		defer mu.Unlock()
		require.Len(t, audited, 2)
		require.Contains(t, audited[0], `"verb":"patch"`)
		require.Contains(t, audited[0], "/servers/"+alice.Name)
	}, func(cfg *controlplane.Config) {
		cfg.Authorizers = []authz.Authorizer{authz.Func(func(_ context.Context, a authz.Attributes) (authz.Decision, error) {
			if a.User.Name == "barred" && a.Verb == "patch" {
				return authz.Decision{Denied: true, Reason: "the user is barred"}, nil
			}
			claims := a.Subresource == "keelson-claim" && a.User.Name != "nobody"
			return authz.Decision{Allowed: claims || a.User.Name == "bob"}, nil
		})}
		cfg.Admission = []admission.Plugin{{Name: "Tenants", Validate: func(_ context.Context, r *admission.Request) error {
			if r.User.Name == "unwelcome" {
				return errors.New("not welcome")
			}
			return nil
		}}}
		cfg.Audit = &audit.Config{Writer: audit.Func(func(event []byte) error {
			mu.Lock()
			defer mu.Unlock()
			if strings.Contains(string(event), `"alice"`) {
				audited = append(audited, string(event))
			}
			return nil
		})}
	})
}

func TestInvalidClaims(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 5)
		f.create(setSpec{})
		for body, want := range map[string]string{
			`[`:             "invalid JSON",
			`{"ids":"a"}`:   `unknown field "ids"`,
			`{"wait":"1h"}`: "between 0s and 50s",
			`{"id":"` + strings.Repeat("x", 257) + `"}`: "at most 256",
			`{"patch":[]}`: "merge patch",
			`{"patch":{"apiVersion":"example.com/v2"}}`:                            "storage version",
			`{"patch":{"status":{"busy":true}}}`:                                   "cannot change the status",
			`{"patch":{"metadata":{"ownerReferences":null}}}`:                      "only the labels and annotations",
			`{"patch":{"metadata":{"labels":{"agent.keelson.dev/revision":"x"}}}}`: "belongs to the control plane",
			`{"patch":{"spec":{"versiom":"2"}}}`:                                   "versiom",
			`{"patch":{"spec":{"needs":{"Resources":{"slots":2}}}}}`:               "cannot change while it is bound",
			`{"patch":{"spec":{"needs":{"Policy":{"onLost":"Exclusive"}}}}}`:       "cannot change while it is bound",
		} {
			_, err := client.For(f.Client(), sets).Post(t.Context(), "default", "web", agentapi.ClaimSubresource, []byte(body))
			require.ErrorContains(t, err, want, body)
		}
		_, err := client.For(f.Client(), sets).Post(t.Context(), "default", "web", agentapi.ClaimSubresource, nil)
		require.NoError(t, err)
	})
}

func TestClaimsWaitInOrder(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 5)
		f.create(setSpec{})
		f.claim("", nil)
		type result struct {
			id   int
			unit *server
			err  error
		}
		results := make(chan result, 5)
		for _, id := range []int{0, 1, 0, 2, 3} {
			go func() {
				unit, err := f.tryClaim(fmt.Sprint(id), 30*time.Second, nil)
				results <- result{id, unit, err}
			}()
			f.Advance(time.Millisecond)
		}
		scale := func(n int32) { f.change(func(s *setSpec) { s.Replicas = &n }) }
		scale(2)
		first, retry := <-results, <-results
		require.NoError(t, errors.Join(first.err, retry.err))
		require.Equal(t, []any{0, 0, first.unit.Name}, []any{first.id, retry.id, retry.unit.Name})
		scale(3)
		second := <-results
		require.NoError(t, second.err)
		require.Equal(t, 1, second.id)
		for range 2 {
			require.ErrorContains(t, (<-results).err, "Fleet web: after 30s, it wants 3 units, and its status counts 3 as ready and 3 as busy")
		}

		time.AfterFunc(time.Second, func() { scale(0) })
		for range 2 {
			begin := time.Now()
			_, err := f.tryClaim("", 30*time.Second, nil)
			require.ErrorIs(t, err, agent.ErrNoFreeUnit)
			require.ErrorContains(t, err, "it is scaled to 0")
			require.Less(t, time.Since(begin), 3*time.Second)
		}
	})
}

func TestWaitingClaimsAreBounded(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.submit(setSpec{})
		ctx, cancel := context.WithCancel(t.Context())
		var waiting sync.WaitGroup
		for range 1000 {
			waiting.Go(func() { _, _ = claimWith(ctx, f.Client(), "", time.Second, nil) })
		}
		f.Advance(time.Millisecond)
		_, err := f.tryClaim("", time.Second, nil)
		require.ErrorContains(t, err, "too many claims wait")
		cancel()
		waiting.Wait()
		f.addHost("a", 1)
		_, err = f.tryClaim("", 10*time.Second, nil)
		require.NoError(t, err)
	})
}

func TestClaimsPreferUpdatedUnitsOnAgentsThatAreHeard(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		silent := f.addHost("silent", 3)
		f.create(setSpec{Replicas: new(int32(3)), MaxUnavailable: amount("0")})
		f.addHost("b", 6)
		f.change(func(s *setSpec) { s.Replicas = new(int32(6)) })
		f.await("RolloutComplete")
		f.change(func(s *setSpec) { s.MaxSurge, s.MinReadySeconds, s.Template.Spec.Version = amount("3"), 20, "2" })
		silent.Cut()
		f.Advance(15 * time.Second)
		f.change(func(s *setSpec) { s.Paused = true })
		require.Equal(t, "b/1", hostAndVersion(f.claim("", nil)), "the new template has yet to prove itself")
		f.Advance(7 * time.Second)
		var order []string
		for range 8 {
			order = append(order, hostAndVersion(f.claim("", nil)))
		}
		require.Equal(t, "b/2 b/2 b/2 b/1 b/1 silent/1 silent/1 silent/1", strings.Join(order, " "))
	})
}

func TestClaimTurnsMoveIntoStay(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		var runs atomic.Int32
		var tenant atomic.Value
		a := f.addHostThatRuns("a", 2, func(ctx context.Context, task *agent.Task[*server]) error {
			if _, err := task.Agent(ctx); err != nil { // which blocks offline unless it was saved
				return err
			}
			runs.Add(1)
			tenant.Store(task.Unit.Labels["tenant"])
			return runServer(ctx, task)
		})
		f.create(setSpec{Replicas: new(int32(2))})
		f.addHost("b", 2)
		claimed := f.claim("id", func(s *server) {
			s.Labels["tenant"] = "x"
			claimToStay(s)
		})
		require.Equal(t, agent.Stay, claimed.Status.Policy.OnLost)
		f.Advance(time.Second)
		require.EqualValues(t, 2, runs.Load())

		a.Crash()
		a.Cut()
		a.Restart()
		f.Advance(3 * time.Minute)
		require.EqualValues(t, 3, runs.Load(), "only the claimed unit starts offline")
		require.Equal(t, "x", tenant.Load())
		require.Equal(t, map[string]int{"a": 1, "b": 1}, f.tally(hostOf))
		require.True(t, f.claim("id", nil).Status.AgentLost)
	})
}

func TestAClaimedUnitThatFailsSaysNothingAboutItsTemplate(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 5)
		s := newSet(setSpec{Replicas: new(int32(2)), MaxUnavailable: amount("0")})
		s.Spec.Template.Spec.Needs.Policy.Restart = agent.Always
		_, err := client.For(f.Client(), sets).Create(t.Context(), s)
		require.NoError(t, err)
		f.await("RolloutComplete")
		claimed := f.claim("", func(s *server) { s.Spec.Version = "fails" })
		f.Advance(20 * time.Second)
		require.Len(t, f.servers(), 2)
		require.True(t, meta.IsStatusConditionTrue(f.claimedSet().Status.Conditions, "Ready"), "%v", f.claimedSet().Status.Conditions)

		f.roll("2")
		f.await("WaitingForBusyUnits")
		require.Equal(t, 1, f.tally(version)["fails"])
		f.releaseClaim(claimed)
		f.await("RolloutComplete")
		agenttest.WaitGone(f.Fleet, servers, "default", claimed.Name)
		require.Equal(t, map[string]int{"2": 2}, f.tally(version))
	})
}

func TestSleepingSparesAreClaimedLast(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 9)
		s := newSet(spareSpec("3", 0, 4))
		s.Spec.Template.Spec.Needs.Ports, s.Spec.Template.Spec.Needs.SleepAfter = []agent.Port{{Name: "http"}}, time.Minute
		_, err := client.For(f.Client(), sets).Create(t.Context(), s)
		require.NoError(t, err)
		require.Equal(t, 3, f.sizeAfter(2*time.Minute))
		require.True(t, f.claim("", nil).Status.Asleep())
		require.Equal(t, 4, f.sizeAfter(5*time.Second))
		require.True(t, f.claim("", nil).Status.Available())
		require.True(t, f.claim("", nil).Status.Asleep())
	})
}
