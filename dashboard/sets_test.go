package dashboard_test

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/dashboard"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

type shopStatus struct {
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}

type shop = kind.Object[taskSpec, shopStatus]

var (
	shops    = kind.Must(kind.Define[taskSpec, shopStatus]("example.com/v1", "Shop"))
	taskSets = kind.Must(agent.DefineSet[taskSpec](tasks.Kind(), "TaskSet"))
)

// startShop runs the shop books, which owns a set of one unit. That takes 20 seconds to start, and fails its requests while broken is true.
func startShop(t *testing.T, broken *atomic.Bool) *agenttest.Fleet {
	cfg := fleetConfig()
	needs := func(*task) agent.Needs {
		return agent.Needs{Ports: []agent.Port{{Name: "http"}}, Resources: agent.Resources{"gpu": 3}, Policy: agent.Policy{ReportsReady: true}}
	}
	cfg.Kinds = append(cfg.Kinds, taskSets.Kind())
	cfg.Agents[0].Runs = []agent.AnyUnits{agent.Units[*task]{Kind: tasks, Sets: taskSets.Kind(), Needs: needs}}
	deploy := func(ctx context.Context, c client.Client, s *shop) (controller.Result, error) {
		_, err := client.For(c, taskSets).CreateOrUpdate(ctx, s.Namespace, s.Name, func(set *agent.Set[taskSpec]) error {
			set.Spec.Template.Spec = s.Spec
			set.Spec.MaxSurge, set.Spec.MaxUnavailable = new(intstr.FromInt32(0)), new(intstr.FromInt32(1))
			return controller.Own(s, set, shops.Kind())
		})
		return controller.Result{}, err
	}
	cfg.Parts = app.Parts{controller.Define(shops, deploy).Owns(taskSets).WithReadyCondition()}
	fleet := agenttest.New(t, cfg)

	machine := agentConfig("a")
	machine.Runners = []agent.AnyRunner{agent.Runner[*task]{Kind: tasks, Run: func(ctx context.Context, unit *agent.Task[*task]) error {
		l, err := unit.Listen("http")
		if err != nil || !rungroup.Sleep(ctx, 20*time.Second) {
			return err
		}
		if err := unit.UpdateStatus(ctx, func(u *task) { u.Status.Ready = true }); err != nil {
			return err
		}
		server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if broken.Load() {
				w.WriteHeader(http.StatusInternalServerError)
			}
		})}
		return errors.Join(server.Serve(l), server.Close())
	}}}
	fleet.AddAgent(machine)
	applyShop(t, fleet, 1)
	fleet.Advance(2 * time.Minute)
	return fleet
}

func applyShop(t *testing.T, fleet *agenttest.Fleet, version int64) {
	_, err := client.For(fleet.Client(), shops).CreateOrUpdate(t.Context(), "default", "books", func(s *shop) error {
		s.Spec.GPUs = version
		return nil
	})
	require.NoError(t, err)
}

const shopPage = "?kind=shops.example.com&object=default/books"

func TestNothingIsRedDuringAGoodRollout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet := startShop(t, new(atomic.Bool))
		ann := logIn(t, dashboard.New(fleet.ControlPlane()), "admin-token")
		require.Contains(t, ann.text("?"), "Shops 1 1 healthy")

		applyShop(t, fleet, 2)
		fleet.Advance(5 * time.Second)
		require.Contains(t, ann.text("?"), "Shops 1 1 changing")
		require.Equal(t, "warning Rolling out", ann.badge(shopPage))
		for range 30 {
			require.Contains(t, ann.text("?"), "Overview Healthy")
			for _, page := range []string{"?", "?kind=shops.example.com", "?kind=tasksets.example.com"} {
				require.NotRegexp(t, `rect class="bad|badge bad|dot bad" title`, ann.source(page, http.StatusOK), page)
			}
			fleet.Advance(3 * time.Second)
		}
		require.Contains(t, ann.text("?"), "Shops 1 1 healthy")
	})
}

func TestAnOwnerHasTheProblemsOfItsSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var broken atomic.Bool
		fleet := startShop(t, &broken)
		route := func(*http.Request) (gateway.Target, error) {
			return gateway.Target{Namespace: "default", Set: "books", Port: "http"}, nil
		}
		g, err := gateway.New(fleet.Client(), tasks.Kind(), route, gateway.Config{Sets: taskSets.Kind()})
		require.NoError(t, err)
		defer g.Close()
		browse := func() {
			for range 100 {
				g.ServeHTTP(httptest.NewRecorder(), get(""))
				advance(time.Second)
			}
		}
		ann := logIn(t, dashboard.New(fleet.ControlPlane()), "admin-token")

		broken.Store(true)
		browse()
		require.Regexp(t, "^Overview 1 warning Needs attention RequestsFailing TaskSet books .* Shops 1 1 with problems", ann.text("?"))
		require.Contains(t, ann.text("?ns=default"), "Shops 1 1 with problems")
		require.Equal(t, "warning RequestsFailing", ann.badge(shopPage))
		require.Regexp(t, "Problems RequestsFailing TaskSet books default for ", ann.text(shopPage))
		require.Equal(t, []string{"books"}, ann.names("?kind=shops.example.com&q=has:problem"))

		broken.Store(false)
		browse()
		require.Contains(t, ann.text("?"), "Shops 1 1 healthy")
	})
}
