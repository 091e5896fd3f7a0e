package agent_test

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

func TestChangesFollowsTheUnitItsSecretAndItsAgent(t *testing.T) {
	testenv.Long(t)
	inVault(t, false, func(t *testing.T, v *vault) {
		ctx := t.Context()
		v.submit("j", keyUser(false))
		v.expect("j:0 value-one []")
		require.NoError(t, v.edit(func(s *jobSpec) { s.Seconds = 1 }))
		v.expect("j:1 value-one []")
		v.setSecret("default", "value-two")
		v.Advance(time.Second)
		v.expect("j:1 value-two []")
		v.editDevice(func(m *machine) { m.Spec.State = "blue" })
		v.expect("j:1 value-two [blue]")
		v.deleteSecret()
		v.expect("j:1 NotFound [blue]")
		v.setSecret("default", "value-three")
		v.Advance(time.Second)
		v.expect("j:1 value-three [blue]")

		for _, change := range []func(metav1.Object){
			func(o metav1.Object) { o.SetLabels(map[string]string{"x": "y", agentapi.ReadyLabel: "true"}) },
			func(o metav1.Object) {
				annotations := map[string]string{"x": "y"}
				maps.Copy(annotations, o.GetAnnotations())
				o.SetAnnotations(annotations)
			},
		} {
			require.NoError(t, errOf(v.jobs().Mutate(ctx, "default", "j", func(j *job) error { change(j); return nil })))
			v.Advance(time.Second)
			v.editDevice(func(m *machine) { change(m) })
			v.expect("j:1 value-three [blue]", "j:1 value-three [blue]")
		}

		require.NoError(t, v.task("j").UpdateStatus(ctx, func(j *job) { j.Status.Port = 80 }))
		require.NoError(t, errOf(client.For(v.Client(), machines).MutateStatus(ctx, "", "a", func(m *machine) error {
			m.Status.State = "warm"
			return nil
		})))
		v.editDevice(func(m *machine) { m.Annotations[agentapi.ProblemAnnotation] = "none" })
		v.gets.Store(0)
		v.lists.Store(0)
		v.Advance(20 * time.Minute)
		require.Zero(t, v.gets.Load()+v.lists.Load(), "it must not poll")
		v.Advance(time.Hour) // the server ends each watch
		v.expect()

		device, err := v.task("j").Agent(ctx)
		require.NoError(t, err)
		require.Equal(t, "warm", device.(*machine).Status.State)
		device.(*machine).Spec.State = "a copy"
		secret, err := v.task("j").Secret(ctx, "key")
		require.NoError(t, err)
		secret.Data["value"][0] = 'X'
		require.NoError(t, v.edit(func(s *jobSpec) { s.Seconds = 2 }))
		v.expect("j:2 value-three [blue]")
		_, _ = fmt.Fprintln(v.task("j").Log, "value-one, value-two, value-three, value-four")
		require.Equal(t, "***, ***, ***, value-four\n", v.output(nil))
	})
}

func TestChangesCoalescesForEachIterator(t *testing.T) {
	inVault(t, false, func(t *testing.T, v *vault) {
		v.submit("j", keyUser(true))
		require.Equal(t, "value-one", v.read("j"))
		v.setSecret("default", "value-two") // before there is a watch
		ctx, cancel := context.WithCancel(t.Context())
		var loops sync.WaitGroup
		var iterations [2]atomic.Int32
		for i, pause := range []time.Duration{0, time.Minute} {
			loops.Go(func() {
				for unit := range v.task("j").Changes(ctx) {
					if unit.Status.Phase == agent.Running {
						iterations[i].Add(1)
					}
					<-time.After(pause)
				}
			})
		}
		v.Advance(time.Second)
		before := iterations[0].Load() // the second loop may have started the watch before the first began
		for i := range 3 {
			v.setSecret("default", fmt.Sprint("value-", i))
			v.Advance(time.Second)
		}
		v.Advance(5 * time.Minute)
		require.EqualValues(t, before+3, iterations[0].Load())
		require.EqualValues(t, 2, iterations[1].Load())
		cancel()
		loops.Wait()
	})
}

func TestChangesReportsWhatChangedBeforeTheLoop(t *testing.T) {
	inVault(t, false, func(t *testing.T, v *vault) {
		v.submit("j", keyUser(true))
		require.Equal(t, "value-one", v.read("j"))
		v.setSecret("default", "value-two")
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		iterations := 0
		for range v.task("j").Changes(ctx) {
			iterations++
		}
		require.Equal(t, 2, iterations)
	})
}

func TestSecretWithoutChangesCostsOneGet(t *testing.T) {
	testenv.Long(t)
	inVault(t, false, func(t *testing.T, v *vault) {
		v.submit("j", keyUser(true))
		require.Zero(t, v.gets.Load())
		require.Equal(t, "value-one", v.read("j"))
		v.Advance(time.Hour)
		require.EqualValues(t, []int32{1, 0, 0}, []int32{v.gets.Load(), v.lists.Load(), v.watches.Load()})
		v.setSecret("default", "value-two")
		require.Equal(t, "value-two", v.read("j"))
		v.denyOnce.Store(true)
		require.Equal(t, "value-two", v.read("j"), "a denial that is not repeated")

		require.Equal(t, "Forbidden", describeSecret(v.task("j").Secret(t.Context(), "other")))
		require.ErrorContains(t, errOf(v.task("j").Secret(t.Context(), "other")), "the Secrets in the Needs of its units")
		require.Equal(t, "BadRequest", describeSecret(v.task("j").Secret(t.Context(), "")))
		v.cancel("j")
		require.ErrorIs(t, errOf(v.task("j").Secret(t.Context(), "key")), agent.ErrUnbound)
	})
}

func TestUnitsShareAWatchUntilTheLastEnds(t *testing.T) {
	inVault(t, false, func(t *testing.T, v *vault) {
		v.submit("idle", keyUser(true)) // keeps the permission, so that it is the agent that must end the watch
		v.submit("j", keyUser(false))
		v.submit("k", keyUser(false))
		require.EqualValues(t, 1, v.watches.Load())
		require.Equal(t, 1, v.openWatches())
		v.cancel("j")
		v.expect("j:0 value-one []", "k:0 value-one []")
		v.setSecret("default", "value-two")
		v.Advance(time.Second)
		v.expect("k:0 value-two []")
		v.cancel("k")
		require.Equal(t, 0, v.openWatches())
	})
}

func TestSecretIsNotSharedWithAnotherNamespace(t *testing.T) {
	inVault(t, true, func(t *testing.T, v *vault) {
		v.submit("j", keyUser(false))
		v.setSecret("kube-public", "value-other")
		other := newJob("other", jobSpec{Fails: true})
		other.Namespace = "kube-public"
		require.NoError(t, errOf(v.jobs().Create(t.Context(), other)))
		v.Advance(time.Second)
		v.device.Cut()
		require.Equal(t, "Timeout", v.read("other"))
		v.device.Heal()
		require.Equal(t, "Forbidden", v.read("other"))
	})
}

func TestSecretFollowsTheNeeds(t *testing.T) {
	inVault(t, false, func(t *testing.T, v *vault) {
		v.submit("j", keyUser(false))
		require.NoError(t, v.edit(func(s *jobSpec) { s.Needs.Secrets = nil }))
		require.Equal(t, "j:0 Forbidden []", v.latest())
		require.Equal(t, 0, v.openWatches())
		require.NoError(t, v.edit(func(s *jobSpec) { s.Needs.Secrets = []string{"key"} }))
		require.Equal(t, "j:0 value-one []", v.latest())
		v.setSecret("default", "value-two")
		v.Advance(time.Second)
		v.expect("j:0 value-two []")
	})
}

func TestSecretIsNotReadAgainWhenItsWatchTimesOut(t *testing.T) {
	testenv.Long(t)
	inVault(t, false, func(t *testing.T, v *vault) {
		v.submit("j", keyUser(false))
		v.Advance(time.Second)
		reads := v.gets.Load() + v.lists.Load()
		v.Advance(61 * time.Minute)
		require.Equal(t, reads, v.gets.Load()+v.lists.Load())
		v.setSecret("default", "value-two")
		v.Advance(time.Second)
		v.expect("j:0 value-one []", "j:0 value-two []")
	})
}

func TestSecretIsPolledIfTheWatchIsDenied(t *testing.T) {
	testenv.Long(t)
	inVault(t, false, func(t *testing.T, v *vault) {
		v.getOnly.Store(true)
		v.submit("j", keyUser(false))
		v.Advance(time.Minute)
		v.gets.Store(0)
		v.Advance(10 * time.Minute)
		require.LessOrEqual(t, v.gets.Load(), int32(40))
		v.setSecret("default", "value-two")
		v.Advance(30 * time.Second)
		v.expect("j:0 value-one []", "j:0 value-two []")
		v.getOnly.Store(false)
		v.Advance(30 * time.Second)
		require.Equal(t, 1, v.openWatches())
	})
}

func TestInputsOutlastOutages(t *testing.T) {
	testenv.Long(t)
	inVault(t, false, func(t *testing.T, v *vault) {
		v.submit("once", keyUser(true))
		v.submit("never", keyUser(true))
		require.Equal(t, "value-one", v.read("once"))
		v.device.Cut()
		began := time.Now()
		require.Equal(t, "value-one", v.read("once"))
		require.Equal(t, "value-one", v.read("once"))
		require.Equal(t, 2*time.Second, time.Since(began))
		require.Equal(t, "Timeout", v.read("never"))
		time.AfterFunc(10*time.Second, v.device.Heal)
		require.Equal(t, "value-one", v.read("never"))
		v.Advance(time.Minute)

		v.submit("j", keyUser(false))
		v.device.Cut()
		v.setSecret("default", "value-two")
		v.editDevice(func(m *machine) { m.Spec.State = "blue" })
		v.Advance(time.Hour)
		began = time.Now()
		require.Equal(t, "value-one", v.read("j"))
		require.Zero(t, time.Since(began))
		v.expect("j:0 value-one []")
		v.device.Heal()
		v.Advance(time.Minute)
		require.Equal(t, "j:0 value-two [blue]", v.latest())

		v.StopControlPlane()
		v.Advance(time.Minute)
		require.Equal(t, "value-two", v.read("j"))
		v.resume()
		v.setSecret("default", "value-three")
		v.Advance(10 * time.Second)
		require.Equal(t, "j:0 value-three [blue]", v.latest())
	})
}

func TestServerEndsAWatchOfASecretWithItsUnit(t *testing.T) {
	inVault(t, false, func(t *testing.T, v *vault) {
		ctx, secrets := t.Context(), client.For(v.device.Agent().Client(), kind.Secret)
		named := func(name string) []client.Option {
			return []client.Option{client.InNamespace("default"), client.Fields(fields.OneTermEqualSelector("metadata.name", name))}
		}
		watch := func() client.Watcher {
			w, err := secrets.Watch(ctx, named("key")...)
			require.NoError(t, err)
			t.Cleanup(func() { _ = w.Close() })
			e, err := w.Next(ctx)
			require.NoError(t, err)
			require.Equal(t, client.Added, e.Type)
			return w
		}
		v.submit("j", keyUser(true))
		require.NoError(t, errOf(secrets.List(ctx, named("key")...)))
		for what, opts := range map[string][]client.Option{
			"another":        named("other"),
			"the namespace":  named("key")[:1],
			"all namespaces": named("key")[1:],
		} {
			require.True(t, apierrors.IsForbidden(errOf(secrets.List(ctx, opts...))), what)
			require.True(t, apierrors.IsForbidden(errOf(secrets.Watch(ctx, opts...))), what)
		}
		w := watch()
		v.cancel("j")
		v.setSecret("default", "value-two")
		require.True(t, apierrors.IsForbidden(errOf(w.Next(ctx))), "a later value must not reach the agent")

		v.submit("k", keyUser(true))
		w = watch()
		v.cancel("k")
		began := time.Now()
		require.True(t, apierrors.IsForbidden(errOf(w.Next(ctx))))
		require.LessOrEqual(t, time.Since(began), time.Minute)
	})
}

func TestSecretInPrepareExecAndTheGracePeriod(t *testing.T) {
	inVault(t, false, func(t *testing.T, v *vault) {
		note := func(ctx context.Context, t *task, step string) error {
			secret, err := t.Secret(ctx, "key")
			v.record(step + " " + describeSecret(secret, err))
			return err
		}
		v.runners[0] = agent.Runner[*job]{
			Kind:    jobs,
			Prepare: func(ctx context.Context, t *task) error { return note(ctx, t, "prepare") },
			Exec:    func(ctx context.Context, t *task, _ *agent.Exec) error { return note(ctx, t, "exec") },
			Run: func(ctx context.Context, t *task) error {
				<-ctx.Done()
				return note(context.WithoutCancel(ctx), t, "stop")
			},
		}
		v.device.Restart()
		v.Advance(5 * time.Second)
		v.submit("j", keyUser(true))
		v.setSecret("default", "value-two")
		require.NoError(t, v.jobs().Exec(t.Context(), "default", "j", []string{"show"}, client.Streams{}))
		v.setSecret("default", "value-three")
		v.cancel("j")
		v.expect("prepare value-one", "exec value-two", "stop value-three")
	})
}

func TestServerEndsAWatchOfASecretWhenItsAgentIsReplaced(t *testing.T) {
	inVault(t, false, func(t *testing.T, v *vault) {
		ctx := t.Context()
		v.submit("j", keyUser(true))
		byName := client.Fields(fields.OneTermEqualSelector("metadata.name", "key"))
		w, err := client.For(v.device.Agent().Client(), kind.Secret).Watch(ctx, client.InNamespace("default"), byName)
		require.NoError(t, err)
		defer w.Close()
		require.NoError(t, errOf(w.Next(ctx)))
		lease := agentapi.ID{Resource: machines.Kind().String(), Name: "a"}.Lease()
		leases := client.For(v.Client(), kind.Lease)
		require.NoError(t, errOf(leases.Mutate(ctx, agentapi.LeaseNamespace, lease, func(l *coordinationv1.Lease) error {
			l.Spec.HolderIdentity = new("another")
			return nil
		})))
		v.setSecret("default", "value-two")
		require.ErrorContains(t, errOf(w.Next(ctx)), "another agent has joined")
		require.ErrorIs(t, v.device.Wait(), agent.ErrRemoved)
	})
}
