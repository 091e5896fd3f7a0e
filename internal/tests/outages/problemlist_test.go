package outages

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/plane/problems"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/store"
)

func (s *scene) eventReasons() (reasons []string) {
	page, err := client.For(s.client(), kind.Event).List(s.t.Context())
	s.must(err)
	for _, e := range page.Items {
		if e.Source.Component == "problems" {
			require.NotEmpty(s.t, e.InvolvedObject.UID, "kubectl describe selects by it")
			reasons = append(reasons, e.Reason+" "+e.InvolvedObject.Name)
		}
	}
	return reasons
}

func (s *scene) metrics() string {
	response := httptest.NewRecorder()
	s.plane().HandlerFor(authn.System("admin")).ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	return response.Body.String()
}

func TestAProblemCanBeFoundInTheMorning(t *testing.T) {
	inScene(t, func(s *scene) {
		var broken atomic.Bool
		cfg := widgetConfig(failWhile(&broken))
		core, logs := observer.New(zap.InfoLevel)
		cfg.Logger = zap.New(core)
		s.fleet = agenttest.New(s.t, cfg)
		began := time.Now()
		s.touchWidget("default", "w")
		s.awaitProblem(problems.ReconcileFailing)
		require.Contains(s.t, s.metrics(), `keelson_problems{cause="ReconcileFailing",severity="warning"} 1`)
		var e adminapi.Explanation
		s.get(authn.System("admin"), adminapi.ExplainPath+"?resource=widgets.example.com&namespace=default&name=w", &e)
		require.Equal(s.t, "ReconcileFailing Widget default/w: the controller billing fails to reconcile it: the injected fault",
			describe(e.Problems))

		time.Sleep(time.Minute)
		s.fleet.RestartControlPlane()
		require.True(s.t, began.Equal(s.awaitProblem(problems.ReconcileFailing).Since), "a restart begins no other problem")
		broken.Store(false)
		s.touchWidget("default", "w")
		time.Sleep(2 * time.Minute)
		require.ElementsMatch(s.t, []string{"ProblemBegan w", "ProblemEnded w"}, s.eventReasons())
		require.Equal(s.t, 1, logs.FilterMessage("a problem has begun").Len())
		require.Equal(s.t, 1, logs.FilterMessage("a problem has ended").Len())
		require.Contains(s.t, s.metrics(), `keelson_problems{cause="ReconcileFailing",severity="warning"} 0`)

		s.fleet.StopControlPlane()
		time.Sleep(14 * time.Hour)
		s.fleet.RestartControlPlane()
		current, ended, err := s.plane().Problems(s.t.Context())
		s.must(err)
		require.Len(s.t, current, 1)
		require.Equal(s.t, "notice", current[0].Severity)
		require.Len(s.t, ended, 1)
		require.Equal(s.t, []string{"widgets.example.com", "default", "w"}, []string{ended[0].Resource, ended[0].Namespace, ended[0].Name})
	})
}

func TestAViewerSeesOnlyTheCountOfOtherProblems(t *testing.T) {
	inScene(t, func(s *scene) {
		cfg := widgetConfig(failWhile(new(atomic.Bool)))
		cfg.Manifest = `
{apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {namespace: default, name: bob},
 rules: [{apiGroups: [example.com], resources: [widgets], resourceNames: [his], verbs: [get]}]}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {namespace: default, name: bob},
 roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: bob}, subjects: [{kind: User, name: bob}]}`
		s.fleet = agenttest.New(s.t, cfg)
		s.touchWidget("default", "his")
		s.touchWidget("default", "hers")
		s.touchWidget("kube-system", "his")
		time.Sleep(time.Minute)
		var all, one adminapi.ProblemList
		s.get(plainUser, adminapi.ProblemsPath, &all)
		require.Len(s.t, all.Current, 1)
		require.Equal(s.t, "Widget default/his", all.Current[0].Object.String())
		require.Equal(s.t, adminapi.ProblemCount{Warnings: 2}, all.Hidden)
		s.get(plainUser, adminapi.ProblemsPath+"?resource=widgets.example.com&namespace=default&name=hers", &one)
		require.True(s.t, one.Healthy())
	})
}

func TestMembersShowOneListAcrossAChangeOfLeader(t *testing.T) {
	testenv.Long(t)
	inScene(t, func(s *scene) {
		var broken atomic.Bool
		leader, others := s.startSite(widgetConfig(failWhile(&broken)))
		s.touchWidget("default", "w")
		s.awaitProblem(problems.ReconcileFailing)
		want := s.list()
		for _, s.member = range []*Member{leader, others[1]} {
			require.Equal(s.t, want, s.list())
		}
		broken.Store(false)
		time.Sleep(time.Minute)
		leader.Stop()
		s.awaitProblem(problems.MemberUnhealthy)
		time.Sleep(time.Minute)
		require.NotNil(s.t, find(s.list().Ended, problems.ReconcileFailing))

		others[0].Stop()
		time.Sleep(5 * time.Minute)
		var list adminapi.ProblemList
		s.get(plainUser, adminapi.ProblemsPath, &list)
		require.NotNil(s.t, find(list.Current, problems.NoQuorum))
		s.site.Start(leader, others[0])
		list = s.await(time.Minute, func(l adminapi.ProblemList) bool { return find(l.Ended, problems.NoQuorum) != nil })
		outage := find(list.Ended, problems.NoQuorum)
		require.Equal(s.t, 5*time.Minute, outage.Ended.Sub(outage.Since).Round(time.Minute))
	})
}

func TestABusyHealthyClusterHasNoProblemAndTakesNoWrite(t *testing.T) {
	inScene(t, func(s *scene) {
		s.startFleet(steadyAgent("a"))
		s.fleet.AddAgent(steadyAgent("b"))
		s.applySet(func(set *setSpec) { restarting(&set.Template.Spec) })
		s.applyUnit("failing-job", func(*agent.Needs) {})
		s.applyUnit("queued", func(n *agent.Needs) { n.Resources = agent.Resources{"slot": 101} })
		for i := range 4 {
			for j := range 20 {
				s.applyUnit(fmt.Sprintf("job-%d-%d", i, j), func(n *agent.Needs) { n.Resources = agent.Resources{"slot": 50} })
			}
			s.applySet(func(set *setSpec) { set.Replicas, set.Template.Spec.Priority = new(int32(1+i%2)), int32(i) })
			time.Sleep(30 * time.Second)
		}
		list := s.list()
		require.True(s.t, list.Healthy(), describe(list.Current))
		require.Empty(s.t, list.Ended)
		require.Empty(s.t, s.eventReasons())
		st, err := s.plane().Store(s.t.Context())
		s.must(err)
		view, err := st.SerializableView()
		s.must(err)
		_, written := view.Get([]byte("/keelson/problems"))
		require.False(s.t, written)
	})
}

func TestRequestedRestartsAreNoCrashLoop(t *testing.T) {
	inScene(t, func(s *scene) {
		var broken atomic.Bool
		s.startFleet(flakyAgent("a", &broken))
		s.applySet(func(set *setSpec) {
			set.Ordered = true
			restarting(&set.Template.Spec)
		})
		for range 3 {
			time.Sleep(30 * time.Second)
			_, err := client.For(s.client(), apps).Mutate(s.t.Context(), "default", "web-0", func(unit *app) error {
				unit.Annotations[agentapi.RestartAnnotation] = agentapi.RunID(unit.Status.Fence, unit.Status.Starts)
				return nil
			})
			s.must(err)
		}
		time.Sleep(30 * time.Second)
		broken.Store(true)
		agenttest.WaitFor(s.fleet, apps, "default", "web-0", func(unit *app) bool { return unit.Status.LastFailure() != nil })
		broken.Store(false)
		unit := agenttest.WaitFor(s.fleet, apps, "default", "web-0", func(unit *app) bool { return unit.Status.Available() })
		require.EqualValues(s.t, 5, unit.Status.Starts)
		time.Sleep(20 * time.Second)
		list := s.list()
		require.True(s.t, list.Healthy(), describe(list.Current))
	})
}

func TestAControlPlaneThatDoesNotListenServesItsProblems(t *testing.T) {
	inScene(t, func(s *scene) {
		cp, err := controlplane.New(widgetConfig(failWhile(new(atomic.Bool))))
		s.must(err)
		s.member = &Member{ControlPlane: cp}
		(&Site{network: newNetwork(), t: s.t}).background(cp.Run)
		s.touchWidget("default", "w")
		s.awaitProblem(problems.ReconcileFailing)
	})
}

// Members without an HTTPS API cannot ask each other, so a follower does what it does when the leader runs an earlier release.
func TestAFollowerJudgesByItselfIfTheLeaderHasNoList(t *testing.T) {
	inScene(t, func(s *scene) {
		site := &Site{network: newNetwork(), t: s.t}
		peers := []store.Peer{{Name: "x", Addr: "x"}, {Name: "y", Addr: "y"}}
		var members []*Member
		for _, peer := range peers {
			m := &Member{}
			dial := func(ctx context.Context, address string) (net.Conn, error) { return site.dial(ctx, peer.Name, address) }
			cfg := controlplane.Config{Kinds: []*kind.Kind{widgets.Kind()}, Member: &controlplane.MemberConfig{
				Name: peer.Name, Peers: peers, Listener: site.listen(peer.Name, peer.Name), Disk: &m.disk, Dial: dial,
			}}
			var err error
			m.ControlPlane, err = controlplane.New(cfg)
			s.must(err)
			site.background(m.Run)
			members = append(members, m)
		}
		s.member = members[0]
		s.touchWidget("default", "w")
		s.setReady(metav1.ConditionFalse)
		time.Sleep(time.Minute)
		for _, s.member = range members {
			list := s.list()
			require.Equal(s.t, adminapi.ProblemCount{Warnings: 1}, list.Count())
			require.Equal(s.t, problems.ObjectUnhealthy, list.Current[0].Cause)
		}
	})
}
