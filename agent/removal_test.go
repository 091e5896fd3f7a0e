package agent_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/store"
)

// tokenFor returns a token with which any machine can take a name.
func (f *fleet) tokenFor(name string) string {
	token, err := f.cp.LimitedAgentToken(f.t.Context(), machines.Kind(), 24*time.Hour, agent.TokenLimits{Name: name})
	require.NoError(f.t, err)
	return token
}

func (f *fleet) deleteMachineA() {
	require.NoError(f.t, client.For(f.cp.Client(), machines).Delete(f.t.Context(), "", "a"))
}

func (f *fleet) requireStaysOut(name, dir string) {
	f.t.Helper()
	m := f.rejoin(name, dir, "")
	_, err := client.For(m.Client(), kind.Lease).Get(f.t.Context(), "kube-system", "agent."+name+".machines.example.com")
	require.True(f.t, apierrors.IsUnauthorized(err), "%v", err)
	require.ErrorIs(f.t, m.stop(), agent.ErrRemoved)
}

func TestDeletionEndsTheEnrollment(t *testing.T) {
	for name, remove := range map[string]func(*fleet, client.Typed[*machine]) error{
		"one object": func(f *fleet, c client.Typed[*machine]) error { return c.Delete(f.t.Context(), "", "a") },
		"collection": func(f *fleet, _ client.Typed[*machine]) error {
			return errOf(f.cp.Client().Do(f.t.Context(), &client.Request{Verb: client.DeleteCollection, Kind: machines.Kind()}))
		},
		"transaction": func(f *fleet, c client.Typed[*machine]) error {
			return errOf(client.Transact(f.t.Context(), f.cp.Client(), c.DeleteRequest("", "a")))
		},
		"finalizer": func(f *fleet, c client.Typed[*machine]) error {
			finalize := func(finalizers ...string) error {
				return errOf(c.Mutate(f.t.Context(), "", "a", func(m *machine) error {
					m.Finalizers = finalizers
					return nil
				}))
			}
			require.NoError(f.t, finalize("example.com/keep"))
			f.deleteMachineA()
			return finalize()
		},
	} {
		t.Run(name, func(t *testing.T) {
			inFleet(t, func(t *testing.T, f *fleet) {
				a := f.join("a")
				require.NoError(t, remove(f, client.For(f.cp.Client(), machines)))
				pass(timeout / 4)
				require.ErrorIs(t, a.stop(), agent.ErrRemoved)
				f.stop()
				f.start()
				f.requireStaysOut("a", a.dir)

				f.rejoin("a", a.dir, f.token)
				require.True(t, agent.Ready(f.machine("a")))
			})
		})
	}
}

func TestAFailedDeletionEndsNoEnrollment(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		a, objects := f.join("a"), client.For(f.cp.Client(), machines)
		require.NoError(t, objects.Delete(t.Context(), "", "a", client.DryRun()))
		require.Error(t, errOf(client.Transact(t.Context(), f.cp.Client(), objects.DeleteRequest("", "a"), objects.DeleteRequest("", "b"))))
		pass(timeout / 4)
		require.NoError(t, a.stop())
	})
}

func TestDeletionEndsTheEnrollmentsOfPredecessors(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		first := f.join("a")
		require.NoError(t, first.stop())
		pass(2 * timeout)
		f.rejoin("a", t.TempDir(), f.tokenFor("a"))
		f.deleteMachineA()
		pass(timeout / 4)
		f.requireStaysOut("a", first.dir)
	})
}

func TestDeletionCausesNoBackupAndNoSecondExclusiveRun(t *testing.T) {
	dir := t.TempDir()
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		f.submit("j", exclusive())
		f.host("b")
		pass(2 * time.Minute)
		before, err := os.ReadDir(dir)
		require.NoError(t, err)
		require.NotEmpty(t, before)

		f.deleteMachineA()
		pass(3 * time.Minute)
		f.expect("+j@a", "-j@a", "+j@b")
		after, err := os.ReadDir(dir)
		require.NoError(t, err)
		require.Len(t, after, len(before))
	}, func(cfg *controlplane.Config) { cfg.Backups.Dir = dir })
}

func TestTheRecordOfADeletionOutlastsTheCertificate(t *testing.T) {
	admitAll := func(context.Context, agent.Enrollment) (agent.Decision, error) { return admitted, nil }
	inDepot(t, admitAll, func(t *testing.T, d *depot) {
		records := func() int {
			const prefix = "/keelson/ended-enrollments/"
			s, err := d.ControlPlane().Store(t.Context())
			require.NoError(t, err)
			all, err := s.Range(t.Context(), store.RangeRequest{Key: []byte(prefix), End: store.PrefixEnd([]byte(prefix))})
			require.NoError(t, err)
			return len(all.KVs)
		}
		token := d.token(agent.TokenLimits{})
		a := d.enroll("a", token)
		d.revokeToken(token)
		a.Crash()
		require.NoError(t, client.For(d.Client(), machines).Delete(t.Context(), "", "a"))
		d.Advance(15 * time.Minute) // Enroll would admit the expired certificate
		a.Restart()
		d.Advance(time.Minute)
		require.False(t, a.Running())
		require.ErrorContains(t, a.Wait(), "does not accept the token")
		require.Equal(t, 1, records())

		d.Advance(6 * time.Minute)
		require.Zero(t, records())
		a.Restart()
		d.Advance(time.Minute)
		_, err := client.For(d.Client(), machines).Get(t.Context(), "", "a")
		require.True(t, apierrors.IsNotFound(err), "%v", err)
	})
}

func TestTheControlPlanesDeletionEndsNoEnrollment(t *testing.T) {
	inDepot(t, holdReturning, func(t *testing.T, d *depot) {
		cfg := d.config("a", d.token(agent.TokenLimits{}))
		cfg.Ephemeral = true
		a := d.EnrollAgent(cfg)
		d.revokeToken(cfg.Token)
		for _, off := range []time.Duration{0, 15 * time.Minute} {
			a.Stop()
			agenttest.WaitGone(d.Fleet, machines, "", "a")
			d.Advance(off)
			a.Restart()
			d.Advance(30 * time.Second)
			for _, returning := range d.held() {
				require.NoError(t, d.decide(returning, admitted))
			}
			d.readyLabels("a")
		}
	})
}

func TestATokenWithoutANameTakesNoOtherMachinesName(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		prepared := machines.New()
		prepared.Name = "a"
		require.NoError(t, errOf(client.For(f.cp.Client(), machines).Create(t.Context(), prepared)))
		a := f.join("a")
		disposable := f.agentConfig("b", t.TempDir(), f.token)
		disposable.Ephemeral = true
		b := f.run(disposable)
		f.setCut(true, b.dir)
		require.NoError(t, a.stop())
		pass(2 * timeout)
		require.False(t, agent.Ready(f.machine("b")), "no agent is heard, so the object stays")

		_, err := agent.Join(t.Context(), f.agentConfig("a", t.TempDir(), f.token))
		require.ErrorContains(t, err, `the name a belongs to another machine`)
		require.ErrorContains(t, err, "from the method LimitedAgentToken (a)")

		require.NoError(t, os.RemoveAll(filepath.Join(a.dir, "pki")))
		a = f.rejoin("a", a.dir, f.token)
		require.True(t, agent.Ready(f.machine("a")), "the same machine")
		disposable = f.agentConfig("b", t.TempDir(), f.token)
		disposable.Ephemeral = true
		f.run(disposable)
		require.True(t, agent.Ready(f.machine("b")))

		require.NoError(t, a.stop())
		pass(2 * timeout)
		f.rejoin("a", t.TempDir(), f.tokenFor("a"))
		require.True(t, agent.Ready(f.machine("a")))
	})
}

func TestRevokingAnUnknownNameFails(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		const user = "system:agent:machines.example.com:a"
		f.join("a")
		require.ErrorContains(t, f.cp.Revoke(t.Context(), "a"), "the agent a is the user "+user)
		require.ErrorContains(t, f.cp.Revoke(t.Context(), user+"b"), "check the spelling")
		f.deleteMachineA()
		require.NoError(t, f.cp.Revoke(t.Context(), user))

		require.NoError(t, errOf(f.cp.KubeconfigFor(t.Context(), authn.User{Name: "ann"})))
		require.NoError(t, f.cp.Revoke(t.Context(), "ann"))
		require.NoError(t, f.cp.ForceRevoke(t.Context(), "bob"))
	})
}
