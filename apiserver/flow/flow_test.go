package flow_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	flowcontrolv1 "k8s.io/api/flowcontrol/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/flow"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/store"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func by(name string, groups ...string) authn.User {
	return authn.Authenticated(authn.User{Name: name, Groups: groups})
}

func listPods(u authn.User) authz.Attributes {
	return authz.Attributes{User: u, Verb: "list", Version: "v1", Resource: "pods", Namespace: "default"}
}

func ExampleGate() {
	gate := flow.New(flow.Config{Seats: 600})
	ticket, err := gate.Enter(context.Background(), listPods(by("alice")), 3)
	if err != nil {
		fmt.Println("come back later:", err)
		return
	}
	defer ticket.Release()
	fmt.Println("served")
	// Output: served
}

// TestLevels asks which level a request belongs to, by filling all others.
func TestLevels(t *testing.T) {
	lease := authz.Attributes{Verb: "update", Group: "coordination.k8s.io", Version: "v1", Resource: "leases", Namespace: "kube-system", Name: "x"}
	with := func(a authz.Attributes, u authn.User) authz.Attributes { a.User = u; return a }
	for _, tt := range []struct {
		level string
		a     authz.Attributes
	}{
		{"exempt", listPods(by("root", authn.GroupMasters))},
		{"exempt", authz.Attributes{User: authn.Anonymous(), Verb: "get", Path: "/readyz"}},
		{"leader-election", with(lease, by("system:kube-scheduler"))},
		{"leader-election", with(lease, by("system:serviceaccount:kube-system:anybody", "system:serviceaccounts"))},
		{"workload-low", with(lease, by("system:serviceaccount:default:anybody", "system:serviceaccounts"))},
		{"node-high", with(lease, by("system:node:a", authn.GroupNodes))},
		{"node-high", authz.Attributes{User: by("system:node:a", authn.GroupNodes), Verb: "patch", Resource: "nodes", Subresource: "status", Name: "a"}},
		{"system", listPods(by("system:node:a", authn.GroupNodes))},
		{"workload-high", listPods(by("system:kube-controller-manager"))},
		{"global-default", listPods(by("alice"))},
		{"global-default", authz.Attributes{User: authn.Anonymous(), Verb: "get", Path: "/version"}},
		{"catch-all", listPods(authn.User{Name: "nobody's group"})},
	} {
		// A gate in which this level refuses whatever does not fit, and has one seat.
		var levels []*flowcontrolv1.PriorityLevelConfiguration
		for _, l := range flow.Levels() {
			if l.Name == tt.level && l.Spec.Limited != nil {
				l.Spec.Limited.BorrowingLimitPercent = new(int32(0))
				l.Spec.Limited.NominalConcurrencyShares = new(int32(0))
				l.Spec.Limited.LimitResponse = flowcontrolv1.LimitResponse{Type: flowcontrolv1.LimitResponseTypeReject}
			}
			levels = append(levels, l)
		}
		gate := flow.New(flow.Config{})
		gate.Configure(flow.Schemas(), levels)
		first, err := gate.Enter(t.Context(), tt.a, 1)
		require.NoError(t, err)
		_, err = gate.Enter(t.Context(), tt.a, 1)
		var full *flow.Rejected
		if tt.level == "exempt" {
			require.NoError(t, err)
			continue
		}
		require.ErrorAs(t, err, &full, "%s: %+v", tt.level, tt.a)
		require.Equal(t, tt.level, full.Level)
		first.Release()
		first.Release()
		second, err := gate.Enter(t.Context(), tt.a, 1)
		require.NoError(t, err)
		second.Release()
	}
}

// TestFairness has one user ask two hundred times as much as another, and a node that must not notice any of it.
func TestFairness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gate := flow.New(flow.Config{Seats: 50, Wait: time.Hour})
		var wg sync.WaitGroup
		serve := func(a authz.Attributes, n int) {
			for range n {
				wg.Go(func() {
					ticket, err := gate.Enter(t.Context(), a, 1)
					if err != nil {
						t.Error(err)
						return
					}
					time.Sleep(time.Second)
					ticket.Release()
				})
			}
			synctest.Wait()
		}
		serve(listPods(by("loud")), 290) // a flow may have 300 that wait
		begun := time.Now()
		waited := func(a authz.Attributes) time.Duration {
			ticket, err := gate.Enter(t.Context(), a, 1)
			require.NoError(t, err)
			ticket.Release()
			return time.Since(begun)
		}
		require.Zero(t, waited(listPods(by("system:node:a", authn.GroupNodes))), "a node's seats are kept for it")
		require.LessOrEqual(t, waited(listPods(by("quiet"))), time.Second, "the next free seat is the quiet user's")
		wg.Wait()
		require.Greater(t, time.Since(begun), 5*time.Second, "the loud one has waited")
	})
}

func TestUnitsOfANamespaceAreOneFlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gate := flow.New(flow.Config{Seats: 50, Wait: time.Hour})
		serve := func(unit string) error {
			ticket, err := gate.Enter(t.Context(), listPods(by("system:unit:jobs.example.com:"+unit)), 1)
			if err == nil {
				time.Sleep(time.Second)
				ticket.Release()
			}
			return err
		}
		var wg sync.WaitGroup
		defer wg.Wait()
		for i := range 400 { // a flow may have 300 that wait
			wg.Go(func() { _ = serve(fmt.Sprint("loud/job", i)) })
		}
		synctest.Wait()
		require.ErrorAs(t, serve("loud/another"), new(*flow.Rejected))
		require.NoError(t, serve("quiet/job"))
	})
}

// TestWhoHoldsSeatsForLong takes as many as it gets, and gives none back.
func TestWhoHoldsSeatsForLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gate := flow.New(flow.Config{})
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		for i := range 600 {
			wg.Go(func() {
				if ticket, err := gate.Enter(ctx, listPods(by("loud")), 1+i%2*500); err == nil {
					<-ctx.Done()
					ticket.Release()
				}
			})
		}
		synctest.Wait()
		begun := time.Now()
		for range 10 {
			ticket, err := gate.Enter(t.Context(), listPods(by("quiet")), 1)
			require.NoError(t, err)
			defer ticket.Release()
		}
		require.Zero(t, time.Since(begun))
		cancel()
		wg.Wait()
	})
}

func TestRefusals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gate := flow.New(flow.Config{Seats: 8})
		loud := listPods(by("loud"))
		var tickets []*flow.Ticket
		var errs []error
		var mu sync.Mutex
		var wg sync.WaitGroup
		for range 400 {
			wg.Go(func() {
				ticket, err := gate.Enter(t.Context(), loud, 1)
				mu.Lock()
				defer mu.Unlock()
				if err != nil {
					errs = append(errs, err)
					return
				}
				tickets = append(tickets, ticket)
			})
		}
		synctest.Wait()
		begun := time.Now()
		require.Equal(t, 100, len(tickets)+len(errs), "300 wait, which is what one user may have waiting")
		require.ErrorContains(t, errs[0], "too many requests of yours wait")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := gate.Enter(ctx, listPods(by("other")), 1)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		wg.Wait()
		require.Equal(t, 15*time.Second, time.Since(begun))
		require.ErrorContains(t, errs[len(errs)-1], "its turn did not come in 15s")
		for _, ticket := range tickets {
			ticket.Release()
		}
		ticket, err := gate.Enter(t.Context(), loud, 100) // more than there is: it gets what one request may have
		require.NoError(t, err)
		ticket.Release()
	})
}

// TestRandom has many requests of all levels, widths and fates, under a configuration that changes, and counts those that are served.
func TestRandom(t *testing.T) {
	for seed := range uint64(5) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 1))
			const seats = 100
			gate := flow.New(flow.Config{Seats: seats})
			users := []authn.User{
				by("a"), by("b"), by("c"), by("n", authn.GroupNodes), by("system:kube-scheduler"), by("s", "system:serviceaccounts"), {Name: "nobody"},
			}
			served, refused, busiest, now := 0, 0, 0, 0
			var mu sync.Mutex
			var wg sync.WaitGroup
			for i := range 3000 {
				a := listPods(users[random.IntN(len(users))])
				wide, long, patience := 1+random.IntN(3)*random.IntN(5), time.Duration(random.IntN(2000))*time.Millisecond, time.Duration(random.IntN(40))*time.Second
				wg.Go(func() {
					ctx, cancel := context.WithTimeout(t.Context(), patience)
					defer cancel()
					ticket, err := gate.Enter(ctx, a, wide)
					mu.Lock()
					defer mu.Unlock()
					var full *flow.Rejected
					if err != nil {
						if refused++; !errors.As(err, &full) && !errors.Is(err, context.DeadlineExceeded) {
							t.Error(err)
						}
						return
					}
					served++
					now++ // a request takes a seat at least
					busiest = max(busiest, now)
					mu.Unlock()
					time.Sleep(long)
					mu.Lock()
					now--
					ticket.Release()
				})
				if i%50 == 0 {
					time.Sleep(time.Duration(random.IntN(1000)) * time.Millisecond)
				}
				if i%700 == 699 { // a level goes, and comes back
					levels := flow.Levels()
					gate.Configure(flow.Schemas(), append(levels[:3:3], levels[4+i%3:]...))
				}
			}
			wg.Wait()
			require.Positive(t, served)
			require.Positive(t, refused)
			require.LessOrEqual(t, busiest, seats+10, "seats that a level keeps while it goes may be given twice")
			require.Greater(t, busiest, seats/3)
			gate.Configure(flow.Schemas(), flow.Levels())
			for range 20 { // nothing has been lost: a whole share fits at once
				ticket, err := gate.Enter(t.Context(), listPods(by("n", authn.GroupNodes)), 1)
				require.NoError(t, err)
				defer ticket.Release()
			}
		})
	}
}

// TestRun changes a level in a cluster, and the gate follows.
func TestRun(t *testing.T) {
	st, err := store.Open(t.Context(), store.Config{})
	require.NoError(t, err)
	defer func() { require.NoError(t, st.Close()) }()
	gate := flow.New(flow.Config{})
	s, err := apiserver.New(st, apiserver.Config{Kinds: builtin.Kinds(), Gate: gate})
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() { _ = s.Run(ctx) })
	c := s.Client(authn.System("test"))
	wg.Go(func() { _ = gate.Run(ctx, c) })

	schemas := client.For(c, kind.FlowSchema)
	w, err := schemas.Watch(t.Context())
	require.NoError(t, err)
	defer func() { _ = w.Close() }()
	until := func(name string, status flowcontrolv1.ConditionStatus) {
		t.Helper()
		for {
			event, err := w.Next(t.Context())
			require.NoError(t, err)
			s, ok := event.Object.(*flowcontrolv1.FlowSchema)
			if ok && s.Name == name && len(s.Status.Conditions) > 0 && s.Status.Conditions[0].Status == status {
				return
			}
		}
	}
	until("system-nodes", flowcontrolv1.ConditionFalse)
	levels := client.For(c, kind.PriorityLevelConfiguration)
	require.NoError(t, levels.Delete(t.Context(), "", "global-default"))
	until("global-default", flowcontrolv1.ConditionTrue)

	// Now alice belongs to catch-all, which has few seats and refuses.
	var full *flow.Rejected
	for range 600 {
		ticket, err := gate.Enter(t.Context(), listPods(by("alice")), 1)
		if errors.As(err, &full) {
			break
		}
		require.NoError(t, err)
		defer ticket.Release()
	}
	require.NotNil(t, full)
	require.Equal(t, "catch-all", full.Level)

	// What no cluster can do without comes back, whoever deletes or changes it.
	require.NoError(t, schemas.Delete(t.Context(), "", "exempt"))
	for {
		event, err := w.Next(t.Context())
		require.NoError(t, err)
		if event.Type == client.Deleted {
			break
		}
	}
	until("exempt", flowcontrolv1.ConditionFalse)
	_, err = schemas.Mutate(t.Context(), "", "catch-all", func(s *flowcontrolv1.FlowSchema) error {
		s.Annotations, s.Spec.MatchingPrecedence = nil, 2
		return nil
	})
	require.NoError(t, err)
	for {
		event, err := w.Next(t.Context())
		require.NoError(t, err)
		if s, ok := event.Object.(*flowcontrolv1.FlowSchema); ok && s.Name == "catch-all" && s.Spec.MatchingPrecedence == 10000 {
			break
		}
	}
}

func TestMandatory(t *testing.T) {
	st, err := store.Open(t.Context(), store.Config{})
	require.NoError(t, err)
	defer func() { require.NoError(t, st.Close()) }()
	s, err := apiserver.New(st, apiserver.Config{Kinds: builtin.Kinds(), Admission: []admission.Plugin{flow.Mandatory()}})
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() { _ = s.Run(ctx) })
	c := s.Client(authn.System("test"))
	schemas, levels := client.For(c, kind.FlowSchema), client.For(c, kind.PriorityLevelConfiguration)
	for _, each := range flow.Schemas() {
		_, err := schemas.Create(t.Context(), each)
		require.NoError(t, err, each.Name)
	}
	for _, each := range flow.Levels() {
		_, err := levels.Create(t.Context(), each)
		require.NoError(t, err, each.Name)
	}
	patch := func(k *kind.Kind, name, data string) string {
		_, err := c.Do(t.Context(), &client.Request{Verb: client.Patch, Kind: k, Name: name, PatchType: types.MergePatchType, PatchData: []byte(data)})
		if err != nil {
			return err.Error()
		}
		return ""
	}
	schema, level := kind.FlowSchema.Kind(), kind.PriorityLevelConfiguration.Kind()
	const shares = `{"spec":{"limited":{"nominalConcurrencyShares":1}}}`
	require.Contains(t, patch(schema, "exempt", `{"spec":{"rules":[]}}`), "spec of 'exempt' must equal the fixed value")
	require.Contains(t, patch(schema, "catch-all", `{"spec":{"matchingPrecedence":2}}`), "spec of 'catch-all' must equal the fixed value")
	require.Contains(t, patch(level, "catch-all", shares), "spec of 'catch-all' must equal the fixed value")
	for _, allowed := range []string{
		patch(schema, "exempt", `{"metadata":{"labels":{"a":"b"}}}`), patch(schema, "probes", `{"spec":{"matchingPrecedence":2000}}`),
		patch(level, "exempt", `{"spec":{"exempt":{"nominalConcurrencyShares":5}}}`), patch(level, "system", shares),
	} {
		require.Empty(t, allowed)
	}
}

// TestWhoStandsBehindAWideRequest is served as soon as that one has given up, if there is a seat.
func TestWhoStandsBehindAWideRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gate, who := flow.New(flow.Config{Seats: 50}), listPods(by("ann"))
		var tickets []*flow.Ticket
		for {
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			ticket, err := gate.Enter(ctx, listPods(by(fmt.Sprint("other", len(tickets)))), 1)
			cancel()
			if err != nil {
				break
			}
			tickets = append(tickets, ticket)
		}
		tickets[0].Release()
		var wg sync.WaitGroup
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		wg.Go(func() {
			_, err := gate.Enter(ctx, who, 2)
			if err == nil {
				t.Error("there was one seat")
			}
		})
		synctest.Wait()
		begun := time.Now()
		ticket, err := gate.Enter(t.Context(), who, 1)
		require.NoError(t, err)
		require.Equal(t, time.Second, time.Since(begun))
		wg.Wait()
		ticket.Release()
		for _, ticket := range tickets[1:] {
			ticket.Release()
		}
	})
}
