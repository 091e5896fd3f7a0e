package releases_test

import (
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/tests/releases/testdata/app/api"
	"github.com/keelson-dev/keelson/internal/tests/testport"
	"github.com/keelson-dev/keelson/store"
)

// mixedCluster is three members and two agents, each a process of either build. The test itself is a client with the checkout's types.
type mixedCluster struct {
	t         *testing.T
	namespace string // of the objects that the methods name
	bin       string
	members   []*member
	agents    map[build]*daemon // each is named after the build that it has between cases
}

type member struct {
	*daemon
	client *https.Client // talks to this member only
}

func (m *member) kubeconfig() string { return filepath.Join(m.dataDir(), "kubeconfig") }

// startMixedCluster starts two old members and a new one. Each member and agent joins with a token from a member of the other build.
func startMixedCluster(t *testing.T, bin string) *mixedCluster {
	c := &mixedCluster{t: t, namespace: "default", bin: bin, agents: map[build]*daemon{}}
	c.addMember(store.FirstMember, oldBuild)
	c.addMember("second", newBuild, append(c.joinFlags(oldBuild, "member"), "--name", "second")...)
	c.addMember("third", oldBuild, append(c.joinFlags(newBuild, "member"), "--name", "third")...)
	c.addAgent(oldBuild, c.joinFlags(newBuild, "agent"))
	c.addAgent(newBuild, c.joinFlags(oldBuild, "agent"))
	return c
}

func (c *mixedCluster) joinFlags(through build, joiner string) []string {
	return strings.Fields(c.run(through, c.member(through), "token", "create", joiner))
}

func (c *mixedCluster) addMember(name string, b build, join ...string) {
	m := &member{daemon: newDaemon(c.t, c.bin, name, "server", "--listen", testport.Reserve(c.t).String())}
	m.start(c.t, b, join...)
	eventually(c.t, func(t *assert.CollectT) {
		var err error
		m.client, err = https.FromKubeconfig(m.kubeconfig()) // which it writes once it is ready
		require.NoError(t, err)
	})
	c.t.Cleanup(func() { require.NoError(c.t, m.client.Close()) })
	c.members = append(c.members, m)
	c.awaitMembers(m)
}

func (c *mixedCluster) addAgent(b build, join []string) {
	c.agents[b] = newDaemon(c.t, c.bin, "agent "+string(b), "agent", "--name", string(b))
	c.agents[b].start(c.t, b, join...)
	eventually(c.t, func(t *assert.CollectT) {
		machine, err := client.For(c.client(), api.Machines).Get(c.t.Context(), "", string(b))
		require.NoError(t, err)
		require.True(t, agent.Ready(machine))
	})
}

// member returns a member of a build, or nil if there is none.
func (c *mixedCluster) member(b build) *member {
	i := slices.IndexFunc(c.members, func(m *member) bool { return m.build == b })
	if i < 0 {
		return nil
	}
	return c.members[i]
}

// client talks to a new member, which drops no field.
func (c *mixedCluster) client() client.Client { return c.member(newBuild).client }

// awaitMembers waits until one member reports all as healthy voters.
func (c *mixedCluster) awaitMembers(through *member) {
	eventually(c.t, func(t *assert.CollectT) {
		out, err := c.try(through.build, through, "", "member", "list", "--output", "json")
		require.NoError(t, err)
		var list adminapi.List[adminapi.Member]
		require.NoError(t, json.Unmarshal([]byte(out), &list))
		require.Len(t, list.Items, len(c.members))
		for _, m := range list.Items {
			require.True(t, m.Voter && m.Healthy, "%+v", m)
		}
	})
}

// restartMember upgrades a member or rolls it back.
func (c *mixedCluster) restartMember(m *member, b build) {
	c.run(m.build, m, "member", "wait", m.name)
	m.stop(c.t)
	m.start(c.t, b)
	c.awaitMembers(m)
}

// lead makes a member the store's leader, and has it run the controllers and the scheduler.
func (c *mixedCluster) lead(m *member) {
	c.run(m.build, m, "member", "move-leader", m.name)
	leases := client.For(c.client(), kind.Lease)
	eventually(c.t, func(t *assert.CollectT) {
		// The member finds its name in the Lease, and proves that it leads by renewing it.
		lease, err := leases.Mutate(c.t.Context(), "kube-system", "keelson", func(lease *coordinationv1.Lease) error {
			if holder := lease.Spec.HolderIdentity; holder == nil || *holder != m.name {
				lease.Spec.HolderIdentity, lease.Spec.RenewTime = &m.name, nil
				lease.Spec.LeaseDurationSeconds = new(int32(patience.Seconds()))
			}
			return nil
		})
		require.NoError(t, err)
		require.NotNil(t, lease.Spec.RenewTime, "%s has yet to renew the Lease", m.name)
	})
}

// runCase runs a subtest in a namespace of its own, which is gone afterwards.
func (c *mixedCluster) runCase(name string, run func(*mixedCluster)) {
	passed := c.t.Run(name, func(t *testing.T) {
		sub := *c
		sub.t, sub.namespace = t, strings.ToLower(strings.NewReplacer("/", "-", "_", "-").Replace(name))
		create(&sub, kind.Namespace, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: sub.namespace}})
		run(&sub)
		eventually(t, func(t *assert.CollectT) {
			err := client.For(c.client(), kind.Namespace).Delete(c.t.Context(), "", sub.namespace)
			require.True(t, apierrors.IsNotFound(err), "the namespace is still there: %v", err)
		})
	})
	if !passed {
		c.t.FailNow() // the cluster is in an unknown state
	}
}

// try runs a client of one build against a member, once.
func (c *mixedCluster) try(b build, through *member, stdin string, args ...string) (string, error) {
	flagsAt := len(args)
	if dash := slices.Index(args, "--"); dash >= 0 {
		flagsAt = dash
	}
	args = slices.Concat(args[:flagsAt], []string{"--kubeconfig", through.kubeconfig()}, args[flagsAt:])
	return runApp(c.t.Context(), c.bin, b, stdin, args)
}

// run is try until the command succeeds.
func (c *mixedCluster) run(b build, through *member, args ...string) (out string) {
	c.t.Helper()
	eventually(c.t, func(t *assert.CollectT) {
		var err error
		out, err = c.try(b, through, "", args...)
		require.NoError(t, err)
	})
	return out
}

// eachRoute calls f with each build of a client, and a member of each build that the cluster has.
func (c *mixedCluster) eachRoute(f func(caller build, through *member)) {
	for _, server := range []build{oldBuild, newBuild} {
		if m := c.member(server); m != nil {
			f(oldBuild, m)
			f(newBuild, m)
		}
	}
}

// requireLog waits until each route returns the log of a unit, given as KIND/NAME.
func (c *mixedCluster) requireLog(name, want string) {
	c.t.Helper()
	c.eachRoute(func(b build, through *member) {
		eventually(c.t, func(t *assert.CollectT) {
			out, err := c.try(b, through, "", "logs", name, "--namespace", c.namespace)
			require.NoError(t, err)
			require.Equal(t, want, out, "the %s client through %s", b, through.name)
		})
	})
}

func create[T kind.Instance](c *mixedCluster, k kind.Type[T], obj T) {
	c.t.Helper()
	eventually(c.t, func(t *assert.CollectT) {
		if _, err := client.For(c.client(), k).Create(c.t.Context(), obj); !apierrors.IsAlreadyExists(err) {
			require.NoError(t, err)
		}
	})
}

// await returns an object once it passes a check.
func await[T kind.Instance](c *mixedCluster, k kind.Type[T], name string, check func(require.TestingT, T)) (obj T) {
	c.t.Helper()
	eventually(c.t, func(t *assert.CollectT) {
		var err error
		obj, err = client.For(c.client(), k).Get(c.t.Context(), c.namespace, name)
		require.NoError(t, err)
		check(t, obj)
	})
	return obj
}

// spec returns the spec of a task of version v1.
func (c *mixedCluster) spec(result string, needs agent.Needs) api.TaskSpec {
	text, err := json.Marshal(needs)
	require.NoError(c.t, err)
	return api.TaskSpec{Version: "v1", Result: result, Needs: string(text)}
}

func (c *mixedCluster) createTask(name, result string, needs agent.Needs) {
	c.t.Helper()
	create(c, api.Tasks, &api.Task{ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: name}, Spec: c.spec(result, needs)})
}

// awaitTask returns a task once it has a phase, and the agent of a build has last started it. A running task must also be available.
func (c *mixedCluster) awaitTask(name string, phase agent.Phase, startedBy build) *api.Task {
	c.t.Helper()
	return await(c, api.Tasks, name, func(t require.TestingT, task *api.Task) {
		s := task.Status
		require.Equal(t, phase, s.Phase, "%+v", s)
		require.EqualValues(t, startedBy, s.StartedBy, "%+v", s)
		require.Equal(t, phase == agent.Running, s.AvailableAt != nil, "%+v", s)
		require.Equal(t, s.Ended(), s.EndedAt != nil, "%+v", s)
	})
}

func (c *mixedCluster) createSet(name string, spec agent.SetSpec[api.TaskSpec], needs agent.Needs) {
	c.t.Helper()
	spec.Template.Spec = c.spec("", needs)
	create(c, api.TaskSets, &api.TaskSet{ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: name}, Spec: spec})
}

// awaitSet waits until a set has rolled out a revision with a version, on both agents. It returns the set and the names of its tasks.
func (c *mixedCluster) awaitSet(name string, revision int64, version string) (*api.TaskSet, []string) {
	c.t.Helper()
	var names []string
	set := await(c, api.TaskSets, name, func(t require.TestingT, set *api.TaskSet) {
		s := set.Status
		require.Equal(t, set.Generation, s.ObservedGeneration)
		require.Equal(t, revision, s.StableRevision, "%+v", s)
		require.Equal(t, s.DesiredReplicas, s.AvailableReplicas, "%+v", s)
		require.True(t, meta.IsStatusConditionTrue(s.Conditions, "Updated"), "%+v", s)
		tasks, err := client.For(c.client(), api.Tasks).List(c.t.Context(),
			client.InNamespace(c.namespace), client.Labels(labels.Set{agent.SetLabel: name}.AsSelector()))
		require.NoError(t, err)
		require.Len(t, tasks.Items, int(s.DesiredReplicas))
		names = nil
		var builds []build
		for _, task := range tasks.Items {
			require.Equal(t, version, task.Spec.Version, task.Name)
			require.True(t, task.Status.Available(), "%s: %+v", task.Name, task.Status)
			names, builds = append(names, task.Name), append(builds, build(task.Status.StartedBy))
		}
		require.Subset(t, builds, []build{oldBuild, newBuild})
	})
	return set, names
}
