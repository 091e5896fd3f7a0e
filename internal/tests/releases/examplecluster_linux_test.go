package releases_test

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/tests/testport"
	"github.com/keelson-dev/keelson/store"
)

// exampleCluster is three members and some agents of an example. It shares the methods for members and commands with mixedCluster.
type exampleCluster struct {
	*mixedCluster
	example
	machines []*daemon
	gateways []string // the address of each member's gateway, if it has one
	starts   string   // the file $STARTS

	unitType  kind.Type[*exampleUnit]
	agentType kind.Type[*kind.Object[struct{}, struct{}]]
}

type exampleUnit = kind.Object[struct{}, exampleStatus]

type exampleStatus struct {
	agent.UnitStatus `json:",inline"`
	State            string `json:"state,omitempty"` // of a VM, which is not a declared unit
}

func (s exampleStatus) serves() bool { return s.Available() || s.State == "Running" }

// startExample starts the old build on all members and agents, and creates the example's units.
func startExample(t *testing.T, e example, bin string) *exampleCluster {
	c := &exampleCluster{
		mixedCluster: &mixedCluster{t: t, bin: bin}, example: e, starts: filepath.Join(t.TempDir(), "starts"),
		unitType:  kind.Must(kind.Define[struct{}, exampleStatus](e.apiVersion, e.unitKind)),
		agentType: kind.Must(kind.Define[struct{}, struct{}](e.apiVersion, e.agentKind)).ClusterScoped(),
	}
	require.NoError(t, os.WriteFile(c.starts, nil, 0o600))
	c.startMember(store.FirstMember)
	for _, name := range []string{"second", "third"} {
		c.startMember(name, append(c.joinFlags(oldBuild, "member"), "--name", name)...)
	}
	for i := range e.agents {
		name := fmt.Sprint("machine-", i)
		a := newDaemon(t, bin, name, append([]string{"agent", "--name", name}, c.joinFlags(oldBuild, "agent")...)...)
		a.start(t, oldBuild)
		c.awaitAgent(a)
		c.machines = append(c.machines, a)
	}
	manifest := filepath.Join(t.TempDir(), "manifest.yaml")
	require.NoError(t, os.WriteFile(manifest, []byte("---\n"+strings.ReplaceAll(e.manifest, "$STARTS", c.starts)), 0o600))
	c.run(oldBuild, c.members[0], "apply", "-f", manifest)
	if e.setUp != nil {
		e.setUp(c)
	}
	return c
}

func (c *exampleCluster) startMember(name string, join ...string) {
	m := &member{daemon: newDaemon(c.t, c.bin, name, "server", "--listen", testport.Reserve(c.t).String())}
	m.args = append(m.args, "--kubeconfig", m.kubeconfig())
	if c.gateway {
		address := testport.Reserve(c.t).String()
		m.args, c.gateways = append(m.args, "--gateway", address, "--domain", address), append(c.gateways, address)
	}
	m.start(c.t, oldBuild, join...)
	eventually(c.t, func(t *assert.CollectT) {
		var err error
		m.client, err = https.FromKubeconfig(m.kubeconfig()) // which it writes once it is ready
		require.NoError(t, err)
	})
	c.t.Cleanup(func() { require.NoError(c.t, m.client.Close()) })
	c.members = append(c.members, m)
	c.awaitMembers(m)
}

func (c *exampleCluster) awaitAgent(a *daemon) {
	eventually(c.t, func(t *assert.CollectT) {
		machine, err := client.For(c.members[0].client, c.agentType).Get(c.t.Context(), "", a.name)
		require.NoError(t, err)
		require.True(t, agent.Ready(machine))
	})
}

func (c *exampleCluster) upgradeAgent(a *daemon) {
	if c.beforeRestart != "" {
		c.run(newBuild, c.members[0], c.beforeRestart, a.name)
	}
	a.stop(c.t)
	earlier, err := os.Stat(a.logFile())
	require.NoError(c.t, err)
	a.start(c.t, newBuild)
	eventually(c.t, func(t *assert.CollectT) { // it is still Ready from before the restart
		log, err := os.ReadFile(a.logFile())
		require.NoError(t, err)
		require.Contains(t, string(log[earlier.Size():]), a.name+" has joined")
	})
	c.awaitAgent(a)
	if c.beforeRestart != "" {
		c.run(newBuild, c.members[0], "uncordon", a.name)
	}
}

// awaitControllers waits for two renewals of the leader's Lease, between which its controllers have run.
func (c *exampleCluster) awaitControllers(through *member) {
	renewals := map[time.Time]bool{}
	eventually(c.t, func(t *assert.CollectT) {
		lease, err := client.For(through.client, kind.Lease).Get(c.t.Context(), "kube-system", "keelson")
		require.NoError(t, err)
		require.NotNil(t, lease.Spec.RenewTime)
		renewals[lease.Spec.RenewTime.Time] = true
		require.Greater(t, len(renewals), 2)
	})
}

func (c *exampleCluster) list(t require.TestingT, through *member) []*exampleUnit {
	page, err := client.For(through.client, c.unitType).List(c.t.Context())
	require.NoError(t, err)
	return page.Items
}

// settle waits until the expected numbers of units run and sleep. It returns the runs, and the names of the sleeping units.
func (c *exampleCluster) settle() (runs, sleepers []string) {
	eventually(c.t, func(t *assert.CollectT) {
		sleepers = nil
		units := c.list(t, c.members[0])
		for _, unit := range units {
			if unit.Status.Asleep() {
				sleepers = append(sleepers, unit.Name)
			} else {
				require.True(t, unit.Status.serves(), "%s: %+v", unit.Name, unit.Status)
			}
		}
		require.Len(t, units, c.running+c.sleeping)
		require.Len(t, sleepers, c.sleeping)
		if strings.Contains(c.manifest, "$STARTS") {
			require.NotZero(t, c.countStarts(t))
		}
	})
	return c.runs(c.members[0], sleepers), sleepers
}

// runs describes the units other than the sleepers. The result changes if one of them is stopped, restarted or replaced.
func (c *exampleCluster) runs(through *member, sleepers []string) (all []string) {
	eventually(c.t, func(t *assert.CollectT) {
		all = []string{fmt.Sprint(c.countStarts(t), " starts of scripts")}
		for _, unit := range c.list(t, through) {
			if s := unit.Status; !slices.Contains(sleepers, unit.Name) {
				all = append(all, fmt.Sprintf("%s: %s%s on %q, fence %d, start %d", unit.Name, s.Phase, s.State, s.Agent, s.Fence, s.Starts))
			}
		}
	})
	return all
}

func (c *exampleCluster) countStarts(t require.TestingT) int {
	lines, err := os.ReadFile(c.starts)
	require.NoError(t, err)
	return len(lines)
}

// wake sends a request to a sleeping unit.
func (c *exampleCluster) wake(through *member, name string) {
	units := client.For(through.client, c.unitType)
	eventually(c.t, func(t *assert.CollectT) {
		ctx, cancel := context.WithTimeout(c.t.Context(), patience/5)
		defer cancel()
		conn, err := units.Dial(ctx, "default", name, "http")
		require.NoError(t, err)
		defer conn.Close()
		_, err = io.WriteString(conn, "GET / HTTP/1.0\r\n\r\n")
		require.NoError(t, err)
		response, err := io.ReadAll(conn)
		require.NoError(t, err)
		require.Contains(t, string(response), "200 OK")
		unit, err := units.Get(ctx, "default", name)
		require.NoError(t, err)
		if !slices.ContainsFunc(c.machines, func(a *daemon) bool { return a.build == oldBuild }) {
			c.requireNewNeeds(t, unit)
		}
	})
}

func (c *exampleCluster) requireNewNeeds(t require.TestingT, unit *exampleUnit) {
	if c.private {
		require.Equal(t, []agent.Port{{Name: "http", Private: true}}, unit.Status.Keelson.Ports, unit.Name)
	}
}
