package dashboard_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/dashboard"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

const shopTable = "?kind=shops.example.com"

// shopConfig gives each shop a set of one unit. bob may read only the shops.
func shopConfig(needs agent.Needs, ordered bool) controlplane.Config {
	deploy := func(ctx context.Context, c client.Client, s *shop) (controller.Result, error) {
		_, err := client.For(c, taskSets).CreateOrUpdate(ctx, s.Namespace, s.Name+"-set", func(set *agent.Set[taskSpec]) error {
			set.Spec.Template.Spec, set.Spec.Ordered = s.Spec, ordered
			return controller.Own(s, set, shops.Kind())
		})
		return controller.Result{}, err
	}
	return controlplane.Config{Tokens: tokens(), Parts: app.Parts{
		app.Agents(workers),
		app.Units(tasks).WithSets(taskSets).WithNeeds(func(*task) agent.Needs { return needs }),
		controller.Define(shops, deploy).Owns(taskSets).WithReadyCondition(),
		app.Role("owner").CanRead(shops).CanAccess(shops, "", "explain").ForUsers("bob"),
	}}
}

// crashingAgent runs units that fail after a time while broken is true. They are ready meanwhile, unless that time is 0.
func crashingAgent(name string, after time.Duration, broken *atomic.Bool) agent.Config {
	cfg := agentConfig(name)
	cfg.Runners = []agent.AnyRunner{agent.Runner[*task]{Kind: tasks, Run: func(ctx context.Context, unit *agent.Task[*task]) error {
		if after == 0 && broken.Load() {
			return errors.New("boom")
		}
		if err := unit.UpdateStatus(ctx, func(u *task) { u.Status.Ready = true }); err != nil {
			return err
		}
		if rungroup.Sleep(ctx, after) && broken.Load() {
			return errors.New("boom")
		}
		<-ctx.Done()
		return nil
	}}}
	return cfg
}

func explainShop(t *testing.T, cp *controlplane.ControlPlane, user authn.User) (e adminapi.Explanation) {
	w := httptest.NewRecorder()
	path := adminapi.ExplainPath + "?resource=shops.example.com&namespace=default&name=books"
	cp.HandlerFor(authn.Authenticated(user)).ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
	require.Equal(t, http.StatusOK, w.Code, w.Body)
	require.NoError(t, json.Unmarshal(w.Body.Bytes(), &e))
	return e
}

func currentOf(e adminapi.Explanation) (text string) {
	for _, p := range e.Problems {
		if p.Ended.IsZero() {
			text += fmt.Sprintln(p.Cause, p.Dependent, p.Message)
		}
	}
	return text
}

func TestAnOwnerIsNeverGreenBetweenCrashes(t *testing.T) {
	policies := map[string]agent.Policy{"restarted": {Restart: agent.Always, ReportsReady: true}, "replaced": {ReportsReady: true}}
	for name, policy := range policies {
		for _, after := range []time.Duration{0, 40 * time.Second, 75 * time.Second} {
			t.Run(fmt.Sprint(name, " after ", after), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { testCrashes(t, shopConfig(agent.Needs{Policy: policy}, false), after) })
			})
		}
	}
	t.Run("ordered", func(t *testing.T) {
		cfg := shopConfig(agent.Needs{Policy: policies["replaced"]}, true)
		synctest.Test(t, func(t *testing.T) { testCrashes(t, cfg, 75*time.Second) })
	})
}

func testCrashes(t *testing.T, cfg controlplane.Config, after time.Duration) {
	var broken atomic.Bool
	broken.Store(true)
	fleet := agenttest.New(t, cfg)
	fleet.AddAgent(crashingAgent("a", after, &broken))
	applyShop(t, fleet, 1)
	cp := fleet.ControlPlane()
	ui := dashboard.New(cp)
	ann, bob := logIn(t, ui, "admin-token"), logIn(t, ui, "bob-token")

	fleet.Advance(2*after + 30*time.Second)
	for range 12 {
		for _, viewer := range []*tab{ann, bob} {
			require.Contains(t, viewer.text("?"), "Shops 1 1 with problems")
			require.NotRegexp(t, `(badge|dot) good"`, viewer.source(shopPage, http.StatusOK)+viewer.source(shopTable, http.StatusOK))
		}
		require.Regexp(t, `1 with problems .* books .* CrashLoop Task(Set)? books-set.*boom`, ann.text(shopTable))
		require.Equal(t, 1, strings.Count(ann.text(shopPage), "; the last failure"), "the page repeats nothing")
		require.Regexp(t, `CrashLoop Task(Set)? default/books-set.*boom`, currentOf(explainShop(t, cp, tokens()["admin-token"])))

		require.Contains(t, bob.text(shopTable), "DependentUnhealthy problems of objects that it owns, which you may not read")
		require.Contains(t, currentOf(explainShop(t, cp, tokens()["bob-token"])), "DependentUnhealthy")
		require.NotRegexp(t, `CrashLoop|keeps? failing`, bob.text(shopPage)+currentOf(explainShop(t, cp, tokens()["bob-token"])))
		fleet.Advance(13 * time.Second)
	}

	broken.Store(false)
	fleet.Advance(16 * time.Minute)
	for _, viewer := range []*tab{ann, bob} {
		require.Contains(t, viewer.text("?"), "Shops 1 1 healthy")
	}
	require.Empty(t, currentOf(explainShop(t, cp, tokens()["bob-token"])))
}

func TestADeploymentHasTheProblemsOfItsPods(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, keelson.Config{})
		f.apply(smallNode + `---
{apiVersion: apps/v1, kind: Deployment, metadata: {name: web, namespace: default}, spec: {replicas: 5, selector: {matchLabels: {a: b}},
 template: {metadata: {labels: {a: b}}, spec: {containers: [{name: main, image: i}]}}}}`)
		f.grant(`{apiGroups: [apps], resources: [deployments], verbs: [get, list]}`)
		f.setPodStatus(func(p *corev1.Pod) {
			running := &corev1.ContainerStateRunning{StartedAt: metav1.Now()}
			p.Status.Phase, p.Status.Conditions = corev1.PodRunning, []corev1.PodCondition{{Type: corev1.PodReady, Status: "True"}}
			p.Status.ContainerStatuses = []corev1.ContainerStatus{{
				Name: "main", Ready: true, RestartCount: 2, State: corev1.ContainerState{Running: running},
				LastTerminationState: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{ExitCode: 3, Reason: "Error"}},
			}}
		})
		advance(10 * time.Second)

		ann, bob := logIn(t, f.ui, "admin-token"), logIn(t, f.ui, "bob-token")
		const page = "?kind=deployments.apps&object=default/web"
		require.Contains(t, ann.text("?"), "Overview 5 warnings", "an inherited problem does not count again")
		require.Contains(t, ann.text("?"), "Deployments 1 1 with problems")
		require.Regexp(t, `web default 5/5 .*(CrashLoop Pod web-.*){3}further problems of objects that it owns: 2`,
			ann.text("?kind=deployments.apps"))
		require.Equal(t, "warning CrashLoop", ann.badge(page))
		require.Len(t, ann.names("?kind=replicasets.apps&q=has:problem"), 1)

		require.Equal(t, "warning DependentUnhealthy", bob.badge(page))
		require.Contains(t, bob.text(page), "which you may not read: 5")
		require.NotRegexp(t, `Pod web-|exit code`, bob.text(page)+bob.text("?ns=default"))
	})
}

func TestNothingIsGreenIfTheListMayLackProblems(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet, _ := startFleet(t)
		for why, list := range map[string]string{
			"has not been renewed":       `{"current": [], "inherited": [], "incomplete": "it has not been renewed"}`,
			"the problems of dependents": `{"current": []}`,
		} {
			mux := http.NewServeMux()
			mux.Handle("/", fleet.ControlPlane())
			mux.HandleFunc(adminapi.ProblemsPath, func(w http.ResponseWriter, _ *http.Request) { _, _ = fmt.Fprint(w, list) })
			ann := logIn(t, dashboard.New(mux), "admin-token")
			require.Regexp(t, `^Overview Health unknown .*`+why+`.* Tasks 3 health unknown`, ann.text("?"))
			require.Equal(t, "neutral Health unknown", ann.badge("?kind=tasks.example.com&object=default/one"))
			for _, query := range []string{"?", "?kind=tasks.example.com", "?view=search&q=one"} {
				require.NotRegexp(t, `badge good"|dot good" title`, ann.source(query, http.StatusOK), query)
			}
		}
	})
}
