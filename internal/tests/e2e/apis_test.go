package e2e_test

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/kubelet"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// runnable is a keelson.Cluster or a controlplane.ControlPlane.
type runnable interface {
	Run(context.Context) error
	Ready(context.Context) error
	Health() error
	Client() client.Client
	Kinds() *kind.Set
}

// during runs a control plane for as long as f takes and a minute more, and requires that it stays healthy.
func during(t *testing.T, c runnable, f func()) {
	ctx, stop := context.WithCancel(t.Context())
	stopped := make(chan error, 1)
	go func() { stopped <- c.Run(ctx) }()
	defer func() { stop(); require.NoError(t, <-stopped) }()
	require.NoError(t, c.Ready(ctx))
	f()
	<-time.After(time.Minute)
	require.NoError(t, c.Health())
}

func apply(t *testing.T, c runnable, manifest string) {
	_, err := client.Apply(t.Context(), c.Client(), c.Kinds(), []byte(manifest))
	require.NoError(t, err)
	<-time.After(time.Minute)
}

// completed adds to Config.APIs what New asks for, as a user would.
func completed(t *testing.T, cfg keelson.Config) *keelson.Cluster {
	for {
		c, err := keelson.New(cfg)
		if err == nil {
			return c
		}
		lacking := regexp.MustCompile(`needs (.*) in APIs`).FindAllStringSubmatch(err.Error(), -1)
		require.NotEmpty(t, lacking, err.Error())
		for _, match := range lacking {
			cfg.APIs = append(cfg.APIs, strings.Split(match[1], ", ")...)
		}
	}
}

func resources(c runnable) (names []string) {
	for _, k := range c.Kinds().All() {
		names = append(names, k.String())
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// TestEveryResourceCanBeSelected finds components that use a kind without requiring it: they would log, or never start.
func TestEveryResourceCanBeSelected(t *testing.T) {
	everything, err := keelson.New(keelson.Config{})
	require.NoError(t, err)
	tried := map[string]bool{}
	for _, resource := range resources(everything) {
		synctest.Test(t, func(t *testing.T) {
			logs, warnings := observer.New(zap.WarnLevel)
			c := completed(t, keelson.Config{APIs: []string{resource}, Listener: memnet.Listen("api"), Logger: zap.New(logs)})
			served := strings.Join(resources(c), " ")
			if tried[served] {
				return
			}
			tried[served] = true
			during(t, c, func() {
				apply(t, c, "{apiVersion: v1, kind: Namespace, metadata: {name: team}}")
				if _, pods := c.Kinds().Find(kind.Pod.Kind()); pods {
					apply(t, c, "{apiVersion: v1, kind: Pod, metadata: {namespace: team, name: p}, spec: {containers: [{name: c, image: i}]}}")
					pod, err := client.For(c.Client(), kind.Pod).Get(t.Context(), "team", "p")
					require.NoError(t, err)
					require.NotEmpty(t, pod.Status.Conditions, "the scheduler does not run with %s", served)
				}
				namespaces := client.For(c.Client(), kind.Namespace)
				require.NoError(t, namespaces.Delete(t.Context(), "", "team"))
				<-time.After(time.Minute)
				_, err := namespaces.Get(t.Context(), "", "team")
				require.True(t, apierrors.IsNotFound(err), "the controllers do not run with %s", served)
			})
			require.Empty(t, warnings.All(), served)
		})
	}
}

const web = `
{apiVersion: v1, kind: Namespace, metadata: {name: team}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {namespace: team, name: web}
spec:
  selector: {matchLabels: {app: web}}
  template: {metadata: {labels: {app: web}}, spec: {containers: [{name: c, image: i}]}}
`

func TestAFewAPIsRunPods(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		logs, warnings := observer.New(zap.WarnLevel)
		c := completed(t, keelson.Config{
			APIs:   []string{"deployments.apps"},
			Nodes:  []keelson.NodeConfig{{Name: "n", Runtime: runtimetest.New(runtimetest.Config{})}},
			Logger: zap.New(logs),
		})
		require.Less(t, len(resources(c)), 20)
		during(t, c, func() {
			apply(t, c, web)
			d, err := client.For(c.Client(), kind.Deployment).Get(t.Context(), "team", "web")
			require.NoError(t, err)
			require.EqualValues(t, 1, d.Status.AvailableReplicas)
		})
		require.Empty(t, warnings.All())
	})
}

func TestNarrowingLosesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		open := func(apis []string) runnable {
			c, err := keelson.New(keelson.Config{DataDir: dir, APIs: apis})
			require.NoError(t, err)
			return c
		}
		objects := func(c runnable) (uids []string) {
			for _, k := range c.Kinds().Resources() {
				if !k.Namespaced || !k.Serves("list") || k.Is(kind.Event.Kind()) {
					continue
				}
				page, err := client.For(c.Client(), kind.Untyped(k)).List(t.Context(), client.InNamespace("team"))
				require.NoError(t, err)
				for _, obj := range page.Items {
					uids = append(uids, k.Name+" "+obj.GetName()+" "+string(obj.GetUID()))
				}
			}
			return uids
		}
		var before []string
		c := open(nil)
		during(t, c, func() {
			apply(t, c, web+"---\n{apiVersion: v1, kind: Service, metadata: {namespace: team, name: web}, spec: {selector: {app: web}, ports: [{port: 80}]}}")
			before = objects(c)
			require.Greater(t, len(before), 5)
		})
		small, err := controlplane.New(controlplane.Config{DataDir: dir})
		require.NoError(t, err)
		for _, c := range []runnable{open([]string{"*", "-deployments.apps", "-policy"}), open([]string{}), small} {
			during(t, c, func() {
				_, err := client.For(c.Client(), kind.Deployment).List(t.Context())
				require.True(t, apierrors.IsNotFound(err), "%v", err)
				namespaces := client.For(c.Client(), kind.Namespace)
				require.ErrorContains(t, namespaces.Delete(t.Context(), "", "team"), "/registry/deployments/")
			})
		}
		c = open(nil)
		during(t, c, func() {
			<-time.After(time.Minute)
			require.Equal(t, before, objects(c))
		})
	})
}

func TestAControllerCanBeLeftOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := keelson.New(keelson.Config{BuiltinControllers: []string{"*", "-replicaset"}})
		require.NoError(t, err)
		during(t, c, func() {
			apply(t, c, web)
			sets, err := client.For(c.Client(), kind.ReplicaSet).List(t.Context())
			require.NoError(t, err)
			require.Len(t, sets.Items, 1)
			pods, err := client.For(c.Client(), kind.Pod).List(t.Context())
			require.NoError(t, err)
			require.Empty(t, pods.Items)
		})
	})
}

func TestASelectionThatCannotWorkIsAnError(t *testing.T) {
	none := []string{}
	for want, cfg := range map[string]keelson.Config{
		`APIs[1]: unknown group or resource "deploy", want deployments.apps`: {APIs: []string{"core", "deploy"}},
		`unknown group or resource "", want "*", an API group`:               {APIs: []string{""}},
		"but every control plane needs namespaces":                           {APIs: []string{"*", "-namespaces"}},
		"Nodes needs pods, nodes, services, configmaps, secrets in APIs":     {APIs: none, Nodes: []keelson.NodeConfig{{Name: "n"}}},
		"the controller nodelifecycle needs pods in APIs":                    {APIs: []string{"nodes"}},
		"the controller deployment needs replicasets.apps, pods in APIs":     {APIs: []string{"deployments.apps"}},
		"the controller job needs jobs.batch, pods in APIs":                  {APIs: none, BuiltinControllers: []string{"job"}},
		`BuiltinControllers[1]: unknown controller "jobs"`:                   {BuiltinControllers: []string{"*", "-jobs"}},
		"DNS needs services":                         {APIs: none, DNS: "127.0.0.1:0"},
		"Without leaves out all controllers":         {Without: keelson.Controllers, BuiltinControllers: none},
		"Kinds[0]: pods is built in: add it to APIs": {APIs: none, Kinds: []*kind.Kind{kind.Pod.Kind()}},
	} {
		_, err := keelson.New(cfg)
		require.ErrorContains(t, err, want)
	}
}

func TestNodesAndAgentsHaveTheirOwnTokens(t *testing.T) {
	type spec struct {
		Machine string `json:"machine"`
	}
	machines := kind.Must(kind.Define[struct{}, struct{}]("example.com/v1", "Machine")).ClusterScoped()
	vms := kind.Must(kind.Define[spec, struct{}]("example.com/v1", "VM"))
	synctest.Test(t, func(t *testing.T) {
		ctx, api, servers := t.Context(), memnet.Listen("api"), []string{"https://localhost"}
		c, err := keelson.New(keelson.Config{
			Listener: api, Kinds: []*kind.Kind{machines.Kind(), vms.Kind()},
			Agents: []controlplane.Agents{{Kind: machines.Kind(), Units: vms.Kind(), Field: "spec.machine"}},
		})
		require.NoError(t, err)
		during(t, c, func() {
			hash, err := c.CAHash(ctx)
			require.NoError(t, err)
			nodeToken, err := c.JoinToken(ctx, time.Hour)
			require.NoError(t, err)
			agentToken, err := c.AgentToken(ctx, machines.Kind(), time.Hour)
			require.NoError(t, err)
			asNode := func(token string) error {
				n, err := keelson.Join(ctx, keelson.JoinConfig{
					Servers: servers, CAHash: hash, Token: token, DataDir: t.TempDir(), Dial: api.DialContext, Listener: memnet.Listen("kubelet"),
					Node: keelson.NodeConfig{Name: "a", Runtime: runtimetest.New(runtimetest.Config{}), Kubelet: kubelet.Config{Address: "127.0.0.1"}},
				})
				if err != nil {
					return err
				}
				return n.Close()
			}
			asAgent := func(token string) error {
				machine := machines.New()
				machine.Name = "a"
				a, err := agent.Join(ctx, agent.Config{
					Servers: servers, CAHash: hash, Token: token, DataDir: t.TempDir(), Dial: api.DialContext, Kind: machines.Kind(), Object: machine,
				})
				if err != nil {
					return err
				}
				return a.Close()
			}
			require.ErrorContains(t, asNode(agentToken), "agents and their tokens may use only the signers")
			require.ErrorContains(t, asAgent(nodeToken), "joining takes an agent token for machines.example.com")
			require.NoError(t, asNode(nodeToken))
			require.NoError(t, asAgent(agentToken))
		})
	})
}

func TestDeclaredUnitsRunInAWholeCluster(t *testing.T) {
	type task = kind.Object[struct{}, agent.UnitStatus]
	machines := kind.Must(kind.Define[struct{}, struct{}]("example.com/v1", "Machine")).ClusterScoped()
	tasks := kind.Must(kind.Define[struct{}, agent.UnitStatus]("example.com/v1", "Task"))
	synctest.Test(t, func(t *testing.T) {
		api := memnet.Listen("api")
		c, err := keelson.New(keelson.Config{
			Listener: api, Kinds: []*kind.Kind{machines.Kind(), tasks.Kind()},
			Agents: []controlplane.Agents{{Kind: machines.Kind(), Runs: []agent.AnyUnits{agent.Units[*task]{Kind: tasks}}}},
		})
		require.NoError(t, err)
		during(t, c, func() {
			apply(t, c, "apiVersion: example.com/v1\nkind: Task\nmetadata: {name: one, namespace: default}")
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			cfg := agent.Config{
				Servers: []string{"https://localhost"}, DataDir: t.TempDir(), Dial: api.DialContext, Kind: machines.Kind(), Object: machines.New(),
				Runners: []agent.AnyRunner{agent.Runner[*task]{Kind: tasks, Run: func(context.Context, *agent.Task[*task]) error { return nil }}},
			}
			cfg.Object.SetName("a")
			cfg.CAHash, err = c.CAHash(ctx)
			require.NoError(t, err)
			cfg.Token, err = c.AgentToken(ctx, machines.Kind(), time.Hour)
			require.NoError(t, err)
			a, err := agent.Join(ctx, cfg)
			require.NoError(t, err)
			require.NoError(t, a.Run(ctx))
			require.NoError(t, a.Close())
			one, err := client.For(c.Client(), tasks).Get(t.Context(), "default", "one")
			require.NoError(t, err)
			require.Equal(t, agent.Succeeded, one.Status.Phase)
		})
	})
}
