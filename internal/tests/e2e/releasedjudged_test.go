package e2e_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/wording"
)

// releasedJudged is the part of a releasedFleet with a gateway that has joined, a rollout that its reports have shown to be worse, and a
// history of problems. The gateway was lost once, and the stopped rollout is a current problem.
type releasedJudged struct{ *releasedUnits }

// problemsSnapshot is what the file judged/problems.json holds.
type problemsSnapshot struct {
	Current []controlplane.Problem `json:"current"`
	Ended   []controlplane.Problem `json:"ended"`
}

const (
	goodOrders = "good orders"
	badOrders  = "bad orders" // a duty responds to each request with an error
)

func (f *releasedFleet) judged() releasedJudged {
	u := releasedJudged{f.units("judged")}
	u.configure = func(cfg *controlplane.Config) {
		cfg.Authorizers = []authz.Authorizer{authz.Func(func(_ context.Context, a authz.Attributes) (authz.Decision, error) {
			return authz.Decision{Allowed: slices.Contains(a.User.Groups, agentapi.GatewayGroup) && a.Resource == "duties"}, nil
		})}
	}
	return u
}

func (f *releasedFleet) writeJudged() {
	u, t := f.judged(), f.t
	stop := u.startControlPlane(holdNone)
	u.startShip("fram", "fram", u.agentToken(), agent.Runner[*duty]{Kind: u.duties, Run: serveOrders})
	template := agent.Template[dutySpec]{Spec: dutySpec{Orders: goodOrders, Serves: true, Restart: agent.Always}}
	u.createRoster("web", agent.SetSpec[dutySpec]{Template: template, Replicas: new(int32(2))})

	token, err := u.cp.GatewayToken(t.Context(), time.Hour)
	require.NoError(t, err)
	require.NoError(t, u.joinGateway(token).Close())
	g := u.startGateway()
	<-time.After(time.Minute)
	g.crash()
	<-time.After(2 * time.Minute)
	g = u.startGateway()

	g.request(100)
	u.changeRoster("web", func(r *roster) { r.Spec.Template.Spec.Orders = badOrders })
	require.Contains(t, g.request(300), "500 "+badOrders)
	<-time.After(5 * time.Minute) // until the failed requests are no problem anymore, and the history is saved

	u.requireWorse(2)
	problems := u.problems()
	u.requireProblem(problems.Ended, "GatewayLost")
	u.requireProblem(problems.Current, "SetNotReady")
	data, err := json.Marshal(problems)
	require.NoError(t, err)
	u.writeFile("judged/problems.json", data)
	u.saveSnapshot()
	stop() // before the agent and the gateway, so the store stays as in the snapshot
}

func (f *releasedFleet) openJudged() {
	u, t := f.judged(), f.t
	var saved problemsSnapshot
	require.NoError(t, json.Unmarshal(u.readFile("judged/problems.json"), &saved))
	for i, p := range saved.Ended { // the releases have named commands to every program
		saved.Ended[i].Remedy = wording.Style{}.Text(p.Remedy)
	}
	stop := u.startControlPlane(holdAll)
	before := u.requireSavedSnapshot()
	require.Subset(t, u.problems().Ended, saved.Ended)
	stop()

	// The control plane remembers the gateway, and so misses it.
	u.startControlPlane(holdNone)
	u.startShip("fram", "fram", "", agent.Runner[*duty]{Kind: u.duties, Run: serveOrders})
	<-time.After(5 * time.Minute)
	problems := u.problems()
	require.Equal(t, "edge", u.requireProblem(problems.Current, "GatewayLost").Name)
	require.Equal(t, u.requireProblem(saved.Current, "SetNotReady").Since, u.requireProblem(problems.Current, "SetNotReady").Since)

	// The gateway needs no token, and the verdict holds without its evidence, also for a further replica.
	g := u.startGateway()
	u.changeRoster("web", func(r *roster) { r.Spec.Replicas = new(int32(3)) })
	require.Equal(t, map[string]int{"200 " + goodOrders: 300}, g.request(300))
	u.requireWorse(3)
	require.Equal(t, before.Rosters[0].Status.History, u.roster("web").Status.History)
	problems = u.problems()
	require.Subset(t, problems.Ended, saved.Ended)
	for _, p := range problems.Current {
		require.NotEqual(t, "GatewayLost", p.Cause)
	}
}

func (u releasedJudged) requireWorse(replicas int32) {
	status := u.roster("web").Status
	stalled := meta.FindStatusCondition(status.Conditions, "Stalled")
	require.NotNil(u.t, stalled, "%+v", status)
	require.Equal(u.t, "Worse", stalled.Reason)
	require.EqualValues(u.t, 1, status.StableRevision)
	require.Equal(u.t, replicas, status.AvailableReplicas)
	require.Zero(u.t, status.UpdatedReplicas)
	require.Len(u.t, status.History, 2)
	require.Equal(u.t, "Worse", status.History[1].Result)
	require.Contains(u.t, status.History[1].Message, "requests failed")
}

// problems returns the times in UTC, so that they can be compared with those of a file.
func (u releasedJudged) problems() problemsSnapshot {
	current, ended, err := u.cp.Problems(u.t.Context())
	require.NoError(u.t, err)
	for _, list := range [][]controlplane.Problem{current, ended} {
		for i, p := range list {
			list[i].Since, list[i].Ended = p.Since.UTC(), p.Ended.UTC()
		}
	}
	return problemsSnapshot{Current: current, Ended: ended}
}

func (u releasedJudged) requireProblem(list []controlplane.Problem, cause string) controlplane.Problem {
	i := slices.IndexFunc(list, func(p controlplane.Problem) bool { return p.Cause == cause })
	require.GreaterOrEqual(u.t, i, 0, "no %s in %+v", cause, list)
	return list[i]
}

func (u releasedJudged) joinGateway(token string) *gateway.Identity {
	id, err := gateway.Join(u.t.Context(), gateway.JoinConfig{
		Name: "edge", DataDir: filepath.Join(u.dir, u.part, "gateway"), Token: token,
		Servers: []string{u.cp.URL()}, CAHash: u.caHash, Dial: u.dial,
	})
	require.NoError(u.t, err)
	return id
}

// joinedGateway sends every request to the roster "web".
type joinedGateway struct {
	handler http.Handler
	crash   func()
}

// startGateway uses the certificate in the gateway's directory.
func (u releasedJudged) startGateway() joinedGateway {
	id := u.joinGateway("")
	route := func(*http.Request) (gateway.Target, error) {
		return gateway.Target{Namespace: "default", Set: "web", Port: hailPort}, nil
	}
	g, err := gateway.New(id.Client(), u.duties.Kind(), route, gateway.Config{})
	require.NoError(u.t, err)

	crash := u.run(func(ctx context.Context) error {
		running, fail := context.WithCancelCause(context.Background())
		context.AfterFunc(ctx, func() { fail(errors.New("it has crashed")) })
		return errors.Join(id.Run(running), g.Close(), id.Close())
	})
	return joinedGateway{handler: g, crash: crash}
}

// request sends ten requests a second, and counts the responses by their status and body.
func (g joinedGateway) request(n int) map[string]int {
	responses := map[string]int{}
	for range n {
		<-time.After(100 * time.Millisecond)
		response := httptest.NewRecorder()
		g.handler.ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/", nil))
		responses[fmt.Sprint(response.Code, " ", response.Body)]++
	}
	return responses
}

func serveOrders(_ context.Context, task *agent.Task[*duty]) error {
	listener, err := task.Listen(hailPort)
	if err != nil {
		return err
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if task.Unit.Spec.Orders == badOrders {
			w.WriteHeader(http.StatusInternalServerError)
		}
		_, _ = io.WriteString(w, task.Unit.Spec.Orders)
	})}
	defer server.Close()
	return server.Serve(listener)
}
