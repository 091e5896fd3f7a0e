package app_test

import (
	"context"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/gateway"
)

// portNeeds reads a script such as "peers http:private raft".
func portNeeds(t *task) (n agent.Needs) {
	n.Policy.Restart = agent.Always
	for word := range strings.FieldsSeq(t.Spec.Script) {
		name, marks, _ := strings.Cut(word, ":")
		if name == "peers" {
			n.Peers = true
			continue
		}
		port := agent.Port{Name: name, UDP: marks == "udp", Private: strings.Contains(marks, "private")}
		port.Public = strings.Contains(marks, "public")
		n.Ports = append(n.Ports, port)
	}
	return n
}

func listenOnAll(ctx context.Context, t *agent.Task[*task]) error {
	for _, port := range t.Unit.Status.Keelson.Ports {
		if port.UDP {
			continue
		}
		if _, err := t.Listen(port.Name); err != nil {
			return err
		}
	}
	<-ctx.Done()
	return nil
}

var (
	portParts = app.Parts{hostsPart, app.Units(tasks).WithSets(taskSets).WithNeeds(portNeeds).WithRun(listenOnAll)}

	taskGateway = gateway.Define(tasks, func(*http.Request, client.Client) (gateway.Target, error) {
		return gateway.Target{}, &gateway.Error{Code: http.StatusForbidden}
	})
)

// published returns the names of a unit's ports whose addresses are on the machines' network.
func published(t *testing.T, s agent.UnitStatus) string {
	var names []string
	require.Equal(t, agent.Running, s.Phase, s.Message)
	for _, port := range s.Keelson.Ports {
		if !netip.MustParseAddrPort(s.Address(port.Name)).Addr().IsLoopback() {
			names = append(names, port.Name)
		}
	}
	return strings.Join(names, " ")
}

func TestAGatewayKeepsPortsOffTheNetwork(t *testing.T) {
	for _, c := range []struct{ script, behindGateway, otherwise string }{
		{script: "http admin game:udp", behindGateway: "game", otherwise: "http admin game"},
		{script: "http:private admin", behindGateway: "", otherwise: "admin"},
		{script: "http admin:public", behindGateway: "admin", otherwise: "http admin"},
		{script: "peers http raft:public", behindGateway: "raft", otherwise: "http raft"},
		{script: "peers http:private raft", behindGateway: "raft", otherwise: "raft"},
	} {
		for want, parts := range map[*string]app.Parts{&c.behindGateway: {taskGateway, portParts}, &c.otherwise: portParts} {
			synctest.Test(t, func(t *testing.T) {
				fleet := agenttest.New(t, controlplane.Config{Parts: parts})
				fleet.Join("a")
				require.NoError(t, create(t, fleet.Client(), tasks, "web", taskSpec{Script: c.script}))
				require.Equal(t, *want, published(t, statusAfter(t, fleet, 10*time.Second, "web")), c.script)

				conn, err := client.For(fleet.Client(), tasks).Dial(t.Context(), "default", "web", "http")
				require.NoError(t, err)
				require.NoError(t, conn.Close())
			})
		}
	}
}

func TestPeersBehindAGatewayMustMarkAPort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := agenttest.New(t, controlplane.Config{Parts: app.Parts{portParts, taskGateway}}).Client()
		const remedy = "mark those of the peers as Public"
		require.ErrorContains(t, create(t, c, tasks, "web", taskSpec{Script: "peers http raft"}), remedy)
		set := taskSets.New()
		set.Namespace, set.Name, set.Spec.Template.Spec.Script = "default", "web", "peers http raft"
		_, err := client.For(c, taskSets).Create(t.Context(), set)
		require.ErrorContains(t, err, remedy)

		require.NoError(t, create(t, c, tasks, "udp", taskSpec{Script: "peers game:udp"}))
		require.ErrorContains(t, create(t, c, tasks, "both", taskSpec{Script: "http:private,public"}), "both Private and Public")
	})
}

func TestUnitsKeepServingWhenAGatewayIsAdded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		parts := app.Parts{portParts, app.Parts{}}
		fleet := agenttest.New(t, controlplane.Config{Parts: parts})
		machine := fleet.Join("a")
		scripts := map[string]string{"plain": "http", "mixed": "admin:private http"}
		for name, script := range scripts {
			require.NoError(t, create(t, fleet.Client(), tasks, name, taskSpec{Script: script}))
		}
		set := taskSets.New()
		set.Namespace, set.Name, set.Spec.Replicas, set.Spec.Template.Spec.Script = "default", "peers", new(int32(0)), "peers raft"
		_, err := client.For(fleet.Client(), taskSets).Create(t.Context(), set)
		require.NoError(t, err)
		fleet.Advance(10 * time.Second)

		parts[1] = taskGateway // the fleet's configuration shares the list
		fleet.RestartControlPlane()
		for name := range scripts {
			s := statusAfter(t, fleet, 20*time.Second, name)
			require.EqualValues(t, 1, s.Starts)
			require.Equal(t, "http", published(t, s))
		}

		t.Log("a stored set of peers can be edited, and its units reach each other")
		scale := []byte(`{"spec":{"replicas":1}}`)
		_, err = client.For(fleet.Client(), taskSets).Patch(t.Context(), "default", "peers", types.MergePatchType, scale)
		require.NoError(t, err)
		fleet.Advance(10 * time.Second)
		inSet := client.Labels(labels.SelectorFromSet(labels.Set{agent.SetLabel: "peers"}))
		members, err := client.For(fleet.Client(), tasks).List(t.Context(), inSet)
		require.NoError(t, err)
		require.Len(t, members.Items, 1)
		require.Equal(t, "raft", published(t, members.Items[0].Status))

		machine.Crash()
		machine.Restart()
		for name := range scripts {
			require.Empty(t, published(t, statusAfter(t, fleet, 20*time.Second, name)), name)
		}
	})
}
