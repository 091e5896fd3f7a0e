package agent_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

func patchStatus(t *testing.T, c client.Client, k *kind.Kind, namespace, name, status string) {
	t.Helper()
	_, err := c.Do(t.Context(), &client.Request{
		Verb: client.Patch, Kind: k, Subresource: "status", Namespace: namespace, Name: name,
		PatchType: types.MergePatchType, PatchData: []byte(`{"status":` + status + `}`),
	})
	require.NoError(t, err)
}

func TestAnEndedUnitKeepsItsBinding(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		a, _ := f.join("a"), f.join("b")
		for name, phase := range map[string]string{"done": "Succeeded", "failed": "Failed", "web": "Running", "bad": "panic"} {
			f.addVM(name, "a")
			patchStatus(t, a.Client(), vms.Kind(), "default", name, `{"state":"`+phase+`"}`)
		}
		require.NoError(t, a.stop())
		f.stop()
		f.start()
		pass(3 * timeout)
		require.Equal(t, "b", f.vm("web").Spec.Machine)
		require.Equal(t, "a", f.vm("done").Spec.Machine)
		require.Empty(t, f.vm("bad").Spec.Machine)
		require.NotContains(t, f.events(), "done: Machine a is lost")

		a = f.rejoin("a", a.dir, "")
		text, err := f.log("done")
		require.NoError(t, err)
		require.Equal(t, "a: GET /log/default/done ", text)

		require.NoError(t, a.stop())
		require.NoError(t, client.For(f.cp.Client(), machines).Delete(t.Context(), "", "a"))
		pass(timeout)
		require.Equal(t, "a", f.vm("failed").Spec.Machine)
		patchStatus(t, f.cp.Client(), vms.Kind(), "default", "failed", `{"state":null}`) // to run it again
		pass(2 * time.Second)
		require.Equal(t, "b", f.vm("failed").Spec.Machine)
	})
}

func TestAStoppedAgentKeepsItsUnitsAndGetsNoNewOnes(t *testing.T) {
	testenv.Long(t)
	inFleet(t, func(t *testing.T, f *fleet) {
		a := f.join("a")
		f.addVM("web", "")
		f.join("b")
		pass(2 * timeout)
		before := f.vm("web").ResourceVersion
		require.NoError(t, a.stop())
		pass(time.Second)
		require.False(t, agent.Ready(f.machine("a")))
		for _, name := range []string{"x", "y", "z"} {
			f.addVM(name, "")
			require.Equal(t, "b", f.vm(name).Spec.Machine)
		}
		f.stop()
		f.start()
		pass(timeout / 2)
		require.False(t, agent.Ready(f.machine("a")))
		_, err := agent.Join(t.Context(), f.agentConfig("a", t.TempDir(), f.token))
		require.ErrorContains(t, err, "belongs to a live agent")

		f.rejoin("a", a.dir, "")
		require.True(t, agent.Ready(f.machine("a")))
		pass(2 * timeout)
		require.Equal(t, before, f.vm("web").ResourceVersion)
	})
}

func TestAnAgentWithdrawsWhatItNoLongerReports(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		dir := t.TempDir()
		start := func(status machineStatus, meanwhile func(client.Client)) {
			cfg := f.agentConfig("a", dir, f.tokenFor("a"))
			cfg.Object.(*machine).Status = status
			a := f.run(cfg)
			meanwhile(a.Client())
			require.NoError(t, a.stop())
		}
		nothing := func(client.Client) {}
		rich := machineStatus{GPUs: 1<<53 + 1, Tools: map[string]string{"cuda": "12", "go": "1"}, Disks: []string{"sda", "sdb"}}
		poor := machineStatus{Tools: map[string]string{"go": "2"}, Disks: []string{"sda"}}
		start(rich, nothing)
		require.Equal(t, rich, f.machine("a").Status)
		start(poor, nothing)
		require.Equal(t, poor, f.machine("a").Status)

		start(machineStatus{}, func(c client.Client) { // as release e733163 reported it
			require.Zero(t, f.machine("a").Status)
			patchStatus(t, c, machines.Kind(), "", "a", `{"gpus":9007199254740993,"tools":{"cuda":"12","go":"1"},"disks":["sda","sdb"]}`)
		})
		start(rich, func(c client.Client) {
			patchStatus(t, c, machines.Kind(), "", "a", `{"state":"draining"}`)
			patchStatus(t, f.cp.Client(), machines.Kind(), "", "a", `{"tools":{"audit":"yes"}}`)
		})
		pass(2 * timeout)
		dir = t.TempDir() // another machine takes the name
		start(machineStatus{}, nothing)
		require.Equal(t, machineStatus{State: "draining", Tools: map[string]string{"audit": "yes"}}, f.machine("a").Status)
	})
}

func TestRevocationEndsRun(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		a := f.join("a")
		require.NoError(t, f.cp.Revoke(t.Context(), "system:agent:machines.example.com:a"))
		pass(timeout / 2)
		require.ErrorIs(t, a.stop(), agent.ErrRevoked)
		require.ErrorIs(t, f.rejoin("a", a.dir, "").stop(), agent.ErrRevoked)
		pass(timeout)
		f.invite()
		f.rejoin("a", a.dir, f.token)
		require.True(t, agent.Ready(f.machine("a")))
	})
}

func TestTheDataDirIsFreeOnceRunHasReturned(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		dir := t.TempDir()
		first, err := agent.Join(t.Context(), f.agentConfig("a", dir, f.token))
		require.NoError(t, err)
		stop := background(t, first.Run)
		_, err = agent.Join(t.Context(), f.agentConfig("a", dir, ""))
		require.ErrorContains(t, err, "is in use by a running agent")
		require.NoError(t, stop())

		f.rejoin("a", dir, "")
		require.NoError(t, first.Close())
		_, err = agent.Join(t.Context(), f.agentConfig("a", dir, ""))
		require.ErrorContains(t, err, "is in use by a running agent", "closing the first must not release the second's lock")
	})
}
