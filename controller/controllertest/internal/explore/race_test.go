package explore_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

type (
	ticketStatus struct {
		Handler string `json:"handler,omitempty"`
	}
	ticket = kind.Object[struct{}, ticketStatus]
)

var tickets = kind.Must(kind.Define[struct{}, ticketStatus]("example.com/v1", "Ticket"))

// racingOperator has two controllers that write status.handler, and one that keeps a Secret and passes its errors through handle.
//
// After one start in eight, the controller that is usually faster is the slower one. Explore cannot control that, just as it cannot
// control the Go scheduler, but the seed makes the test repeatable.
func racingOperator(seed uint64, handle func(error) error) func(*controllertest.T) {
	random := rand.New(rand.NewPCG(seed, 0))
	setup := func(m *controller.Manager) error {
		cache := controller.InformerFor(m, tickets)
		add := func(name string, sync func(context.Context, *ticket) error) error {
			reconcile := controller.ReconcilerFunc(func(ctx context.Context, key controller.Key) (controller.Result, error) {
				if obj, ok := cache.Get(key.Namespace, key.Name); ok {
					return controller.Result{}, client.IgnoreNotFound(sync(ctx, obj))
				}
				return controller.Result{}, nil
			})
			_, err := controller.New(m, name, reconcile, controller.Config{}, controller.For(tickets, controller.GenerationChanged))
			return err
		}
		addHandler := func(name string, delay time.Duration) error {
			return add(name, func(ctx context.Context, obj *ticket) error {
				time.Sleep(delay)
				_, err := client.For(m.Client(), tickets).MutateStatus(ctx, obj.Namespace, obj.Name, func(now *ticket) error {
					now.Status.Handler = name
					return nil
				})
				return err
			})
		}
		keepSecret := func(ctx context.Context, obj *ticket) error {
			_, err := client.For(m.Client(), kind.Secret).CreateOrUpdate(ctx, obj.Namespace, obj.Name, func(s *corev1.Secret) error {
				return controller.Own(obj, s, tickets.Kind())
			})
			return handle(err)
		}
		delay := 10 * time.Millisecond
		if random.IntN(8) == 0 {
			delay = 900 * time.Millisecond
		}
		return errors.Join(addHandler("fast", delay), addHandler("slow", 500*time.Millisecond), add("secrets", keepSecret))
	}
	return func(t *controllertest.T) {
		cp := controllertest.New(t, controllertest.Kinds(tickets.Kind()))
		cp.Deploy(setup)
		t.Step("create", func() { cp.Apply("{apiVersion: example.com/v1, kind: Ticket, metadata: {name: a}}") })
	}
}

func TestAcceptedRaceDoesNotFailByChance(t *testing.T) {
	testenv.Long(t)
	explorer := controllertest.Explorer{Pairs: 30, Replays: 3, Accepted: filepath.Join(t.TempDir(), "accepted.txt")}
	explorer.Skip = []string{"delete-owned"}
	t.Setenv("KEELSON_ACCEPT", "1")
	require.Contains(t, explorer.Search(t, racingOperator(0, retry)).String(), "only accepted findings in ")

	t.Setenv("KEELSON_ACCEPT", "")
	for seed := uint64(1); seed <= 10; seed++ {
		if report := explorer.Search(t, racingOperator(seed, retry)); len(report.Findings) > 0 {
			t.Errorf("search %d fails: %s", seed, report)
		}
	}

	report := explorer.Search(t, racingOperator(11, func(error) error { return nil }))
	require.NotEmpty(t, report.Findings, "a new bug fails the test")
	require.Contains(t, report.Findings[0].String(), "Secret default/a: is missing")
}
