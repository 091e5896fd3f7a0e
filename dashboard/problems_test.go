package dashboard_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/dashboard"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
)

// startFailingController runs a controller of tasks that fails while broken is true. The tasks themselves run.
func startFailingController(t *testing.T, broken *atomic.Bool) *agenttest.Fleet {
	cfg := fleetConfig()
	cfg.Controllers = append(cfg.Controllers, func(m *controller.Manager) error {
		reconcile := controller.ReconcilerFunc(func(context.Context, controller.Key) (controller.Result, error) {
			if broken.Load() {
				return controller.Result{}, errors.New("the <b>ledger</b> is closed")
			}
			return controller.Result{}, nil
		})
		_, err := controller.New(m, "billing", reconcile, controller.Config{MaxDelay: 10 * time.Second}, controller.For(tasks))
		return err
	})
	fleet := agenttest.New(t, cfg)
	fleet.AddAgent(agentConfig("a"))
	return fleet
}

func TestAFailingControllerIsNeverGreen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var broken atomic.Bool
		broken.Store(true)
		fleet := startFailingController(t, &broken)
		grantTasks(t, fleet.ControlPlane(), "bobs", "get, list")
		ui := dashboard.New(fleet.ControlPlane())
		ann, bob := logIn(t, ui, "admin-token"), logIn(t, ui, "bob-token")
		require.Contains(t, ann.text("?"), "Overview Healthy")
		require.Contains(t, ann.text("?"), "Advice NoBackups")

		createTask(t, fleet.Client(), "default", "one", 1)
		fleet.Advance(time.Minute)
		const task, table = "?kind=tasks.example.com&object=default/one", "?kind=tasks.example.com"
		const problem = `for \d+s, since Jan 1 00:0\S+ UTC .*the <b>ledger</b> is closed What to do: \w+`
		require.Regexp(t, `^Overview 1 warning Needs attention ReconcileFailing Task one default `+problem+`.* Tasks 1 1 with problems`,
			ann.text("?"))
		require.Contains(t, links(ann.source("?", http.StatusOK), `class="name" href="([^"]*)"`)[0], "object=default%2Fone")
		require.Equal(t, "warning ReconcileFailing", ann.badge(task))
		require.Regexp(t, "Problems ReconcileFailing "+problem, ann.text(task))
		require.Regexp(t, `1 with problems .* one default Running true a .* ReconcileFailing .*is closed`, ann.text(table))
		require.NotContains(t, ann.source(table, http.StatusOK), ` good"`)
		require.Equal(t, []string{"one"}, ann.names(table+"&q=has:problem"))
		require.Contains(t, ann.text("?view=search&q=is:unhealthy"), "Task one default ReconcileFailing")
		require.Contains(t, ann.text("?ns=bobs"), "Overview 1 warning Needs attention In other namespaces: 1 warning.")
		require.Contains(t, bob.text("?ns=bobs"),
			"Overview 1 warning Needs attention Not shown, because you lack the permission: 1 warning.")
		require.NotContains(t, bob.text("?ns=bobs"), "ledger")

		broken.Store(false)
		fleet.Advance(20 * time.Minute)
		const ended = `ended 19m ago, lasted \d+s from Jan 1 `
		require.Regexp(t, `^Overview Healthy .* Recently ended problems ReconcileFailing Task one default `+ended, ann.text("?"))
		require.Regexp(t, "Recently ended problems ReconcileFailing "+ended, ann.text(task))
		require.Equal(t, "good Running", ann.badge(task))
		require.NotContains(t, bob.text("?ns=bobs"), "ledger")
	})
}

func TestMoreProblemsThanTheListHas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var broken atomic.Bool
		broken.Store(true)
		fleet := startFailingController(t, &broken)
		for i := range 101 {
			createTask(t, fleet.Client(), "default", fmt.Sprint("task-", i), 0)
		}
		fleet.Advance(time.Minute)
		ann := logIn(t, dashboard.New(fleet.ControlPlane()), "admin-token")
		require.Regexp(t, `^Overview 101 warnings .* and 92 more Show all Not listed, .*: 1 warning. Tasks 101 101 with problems`,
			ann.text("?"))
		require.Equal(t, 100, strings.Count(ann.text("?problems=all"), "ReconcileFailing Task"))
		require.Empty(t, ann.names("?kind=tasks.example.com&q=is:healthy"))
		require.Empty(t, ann.names("?kind=tasks.example.com&ns=default&q=is:healthy"))
	})
}

func TestNothingIsGreenWithoutTheList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet, _ := startFleet(t)
		for code, why := range map[int]string{http.StatusNotFound: "has none", http.StatusServiceUnavailable: "out of order"} {
			mux := http.NewServeMux()
			mux.Handle("/", fleet.ControlPlane())
			mux.HandleFunc(adminapi.ProblemsPath, func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "out of order", code) })
			ann := logIn(t, dashboard.New(mux), "admin-token")
			require.Regexp(t, `^Overview Health unknown The list of problems is unavailable.*`+why, ann.text("?"))
			require.Equal(t, "neutral Health unknown", ann.badge("?kind=tasks.example.com&object=default/one"))
			for _, query := range []string{"?", "?kind=tasks.example.com", "?view=search&q=one"} {
				require.NotRegexp(t, `badge good"|dot good" title`, ann.source(query, http.StatusOK), query)
			}
		}
	})
}

func TestApplicationsCheckReplacesConditions(t *testing.T) {
	type status struct {
		Conditions []metav1.Condition `json:"conditions,omitempty"`
	}
	type object = kind.Object[struct{}, status]
	synctest.Test(t, func(t *testing.T) {
		doors := kind.Must(kind.Define[struct{}, status]("example.com/v1", "Door"))
		cp, err := controlplane.New(controlplane.Config{Kinds: []*kind.Kind{doors.Kind()}})
		require.NoError(t, err)
		run(t, cp)
		door := doors.New()
		door.Namespace, door.Name = "default", "front"
		_, err = client.For(cp.Client(), doors).Create(t.Context(), door)
		require.NoError(t, err)
		_, err = client.For(cp.Client(), doors).MutateStatus(t.Context(), "default", "front", func(d *object) error {
			d.Status.Conditions = []metav1.Condition{{Type: "Ready", Status: "False", Reason: "Locked", LastTransitionTime: metav1.Now()}}
			return nil
		})
		require.NoError(t, err)
		advance(time.Minute)

		open := func(checks ...dashboard.HealthCheck) *tab {
			ui, err := dashboard.NewWithConfig(cp, dashboard.Config{User: administrator, Health: checks})
			require.NoError(t, err)
			return &tab{t: t, ui: ui}
		}
		const page = "?kind=doors.example.com&object=default/front"
		require.Contains(t, open().text("?"), "Overview 1 warning Needs attention ObjectUnhealthy Door front")
		require.NotContains(t, open().source(page, http.StatusOK), `data-key="note"`, "reports need no listener")
		at := func(level dashboard.Level) *tab {
			return open(dashboard.HealthOf(doors, func(*object) dashboard.Health { return dashboard.Health{Level: level, State: "Shut"} }))
		}
		require.Contains(t, at(dashboard.LevelHealthy).text("?"), "Overview Healthy")
		require.Equal(t, "good Shut", at(dashboard.LevelHealthy).badge(page))
		require.Contains(t, at(dashboard.LevelFailing).text("?"), "Overview 1 failure Needs attention Shut Door front")
	})
}

func administrator(*http.Request) (authn.User, bool) { return tokens()["admin-token"], true }
