package releases_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"sync"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/tests/releases/testdata/app/api"
)

// rolloutsAreNoLessSafe has all its units on the old agent.
func rolloutsAreNoLessSafe(c *mixedCluster) {
	goodTemplateCompletesBehindAnOldGateway(c)
	if c.member(oldBuild) == nil { // it leaves a member with the new build
		verdictOutlastsARollback(c)
	}
}

func goodTemplateCompletesBehindAnOldGateway(c *mixedCluster) {
	c.createServers("good", 2, agent.Needs{Agent: string(oldBuild)})
	c.awaitFirstRevision("good")
	request := []string{"request", c.namespace, "good"}
	c.run(oldBuild, c.member(newBuild), request...)
	c.changeServers("good", func(s *agent.SetSpec[api.TaskSpec]) { s.Template.Spec.Version, s.MinReadySeconds = "v2", 1 })
	await(c, api.TaskSets, "good", func(t require.TestingT, set *api.TaskSet) {
		_, err := c.try(oldBuild, c.member(newBuild), "", request...) // so the set has traffic until the end
		require.NoError(t, err)
		require.EqualValues(t, 2, set.Status.StableRevision, "%+v", set.Status)
	})
}

func verdictOutlastsARollback(c *mixedCluster) {
	c.createServers("bad", 2, agent.Needs{Agent: string(oldBuild)})
	c.awaitFirstRevision("bad")
	good := c.awaitServers("bad", agent.UnitStatus.Available)
	requireHalted := func() {
		set := await(c, api.TaskSets, "bad", func(t require.TestingT, set *api.TaskSet) {
			require.Equal(t, set.Generation, set.Status.ObservedGeneration)
			require.True(t, meta.IsStatusConditionFalse(set.Status.Conditions, "Progressing"), "%+v", set.Status)
			require.Equal(t, *set.Spec.Replicas, set.Status.AvailableReplicas, "%+v", set.Status)
			require.Zero(t, set.Status.UpdatedReplicas, "%+v", set.Status)
		})
		require.EqualValues(c.t, 1, set.Status.StableRevision)
		stalled := meta.FindStatusCondition(set.Status.Conditions, "Stalled")
		require.NotNil(c.t, stalled, "%+v", set.Status)
		require.Equal(c.t, "Worse", stalled.Reason)
		for _, task := range c.awaitServers("bad", agent.UnitStatus.Available) {
			require.Equal(c.t, api.Serve, task.Spec.Result, task.Name)
		}
		for _, before := range good {
			now := c.awaitTask(before.Name, agent.Running, oldBuild)
			require.Equal(c.t, before.UID, now.UID)
			require.Equal(c.t, before.Status.Starts, now.Status.Starts)
		}
	}

	stop := c.sendRequests("bad")
	defer stop()
	c.awaitReport("bad")
	c.changeServers("bad", func(s *agent.SetSpec[api.TaskSpec]) { s.Template.Spec.Result = api.ServeErrors })
	requireHalted()
	stop()

	// The additional unit shows that the old leader has acted on the set, and which template it chooses.
	m := c.members[len(c.members)-1]
	c.restartMember(m, oldBuild)
	c.lead(m)
	c.changeServers("bad", func(s *agent.SetSpec[api.TaskSpec]) { s.Replicas = new(int32(3)) })
	requireHalted()

	c.restartMember(m, newBuild)
	c.lead(m)
	c.changeServers("bad", func(s *agent.SetSpec[api.TaskSpec]) { s.Replicas = new(int32(4)) })
	requireHalted()
}

// awaitReport waits until a gateway has reported requests for a set.
func (c *mixedCluster) awaitReport(set string) {
	eventually(c.t, func(t *assert.CollectT) {
		out, err := c.try(newBuild, c.member(newBuild), "", "explain", "taskset/"+set, "--namespace", c.namespace)
		require.NoError(t, err)
		require.Contains(t, out, "requests", "the leader has yet to get a report")
	})
}

func (c *mixedCluster) awaitFirstRevision(name string) {
	c.t.Helper()
	await(c, api.TaskSets, name, func(t require.TestingT, set *api.TaskSet) {
		require.EqualValues(t, 1, set.Status.StableRevision, "%+v", set.Status)
		require.Equal(t, *set.Spec.Replicas, set.Status.AvailableReplicas, "%+v", set.Status)
	})
}

func (c *mixedCluster) changeServers(name string, change func(*agent.SetSpec[api.TaskSpec])) {
	c.t.Helper()
	eventually(c.t, func(t *assert.CollectT) {
		_, err := client.For(c.client(), api.TaskSets).Mutate(c.t.Context(), c.namespace, name, func(set *api.TaskSet) error {
			change(&set.Spec)
			return nil
		})
		require.NoError(t, err)
	})
}

// sendRequests keeps a set busy through a gateway of the checkout. Unlike that of the command request, it lasts long enough to report.
func (c *mixedCluster) sendRequests(set string) (stop func()) {
	g, err := gateway.New(c.client(), api.Tasks.Kind(), func(*http.Request) (gateway.Target, error) {
		return gateway.Target{Namespace: c.namespace, Set: set, Port: "http"}, nil
	}, gateway.Config{})
	require.NoError(c.t, err)
	ctx, cancel := context.WithCancel(c.t.Context())
	var sending sync.WaitGroup
	sending.Go(func() {
		for rungroup.Sleep(ctx, 50*time.Millisecond) {
			g.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil))
		}
	})
	return sync.OnceFunc(func() {
		cancel()
		sending.Wait()
		require.NoError(c.t, g.Close())
	})
}
