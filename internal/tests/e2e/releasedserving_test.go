package e2e_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"time"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/cron"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// releasedServing is the part of a releasedFleet with a set whose history has a proven template, a cordoned agent, a schedule that has
// run once, a unit with a token, and a unit with a private port.
type releasedServing struct {
	*releasedUnits
	rotas  kind.Type[*rota]
	self   *controlplane.Self
	tokens chan string // gets the token of each start of a duty that has one
}

type (
	rotaSpec struct {
		cron.Spec `json:",inline"`
	}
	rota = kind.Object[rotaSpec, cron.Status]
)

const (
	harborAudience = "harbor"
	cordonedShip   = "maud"
)

func (f *releasedFleet) serving() releasedServing {
	u := releasedServing{
		releasedUnits: f.units("serving"),
		rotas:         kind.Must(cron.Define[rotaSpec]("games.example.com/v1", "Rota")),
		self:          &controlplane.Self{},
		tokens:        make(chan string, 10),
	}
	scheduled := cron.Schedules[rotaSpec, *duty]{Kind: u.rotas, Runs: u.duties, NewRun: func(*rota) (*duty, error) { return &duty{}, nil }}
	u.configure = func(cfg *controlplane.Config) {
		cfg.Self = u.self
		cfg.Kinds = append(cfg.Kinds, u.rotas.Kind())
		cfg.Controllers = []func(*controller.Manager) error{scheduled.Register}
		cfg.Admission = append(cfg.Admission, scheduled.Admission())
	}
	return u
}

func (f *releasedFleet) writeServing() {
	u, t := f.serving(), f.t
	stop := u.startControlPlane(holdNone)
	u.startAgents(u.agentToken())

	daily := &rota{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "daily"}}
	daily.Spec.Spec = cron.Spec{Cron: "15 1 * * 1-7", Zone: "Europe/Oslo", AdjustForDST: true} // a quarter past midnight in UTC
	_, err := client.For(u.cp.Client(), u.rotas).Create(t.Context(), daily)
	require.NoError(t, err)
	u.createDuty("bearer", dutySpec{OnLost: agent.Stay, Ship: "fram", Audience: harborAudience})
	u.createDuty("private", dutySpec{OnLost: agent.Stay, Ship: cordonedShip, Private: true})
	template := agent.Template[dutySpec]{Spec: dutySpec{Orders: "first orders", OnLost: agent.Stay, Ship: "fram"}}
	u.createRoster("proven", agent.SetSpec[dutySpec]{Template: template})
	<-time.After(20 * time.Minute) // until the schedule has run
	u.rollOut("second orders")
	u.rollOut("third orders")
	u.setCordon(true)
	u.writeFile("serving/cordoned-since", []byte(u.cordonedSince()))
	u.writeFile("serving/token", []byte(<-u.tokens))

	u.requireServingState()
	u.saveSnapshot()
	stop() // before the agents, so the store stays as in the snapshot
}

func (f *releasedFleet) openServing() {
	u, t := f.serving(), f.t
	stop := u.startControlPlane(holdAll)
	u.requireSavedSnapshot()
	u.requireServingState()
	stop()

	// Without a control plane, the unit starts with the token that its agent has saved.
	u.startAgents("")
	<-time.After(time.Minute)
	token := string(u.readFile("serving/token"))
	require.Len(t, u.tokens, 1)
	require.Equal(t, token, <-u.tokens)

	u.startControlPlane(holdNone)
	<-time.After(2 * time.Minute)
	require.Len(t, u.scheduledDuties(), 1, "the schedule does not repeat its run")
	u.requireTokenLastsWithItsUnit(token)
	u.requirePrivatePort()
	u.requireCordonHolds()
	u.requireProofOnlyOfNewTemplates()

	<-time.After(time.Hour)
	require.Len(t, u.scheduledDuties(), 2, "the schedule runs again on the next day")
}

// requireServingState checks that the fixture has what it is meant to have.
func (u releasedServing) requireServingState() {
	status := u.roster("proven").Status
	require.EqualValues(u.t, 3, status.StableRevision)
	require.Len(u.t, status.History, 3)
	require.True(u.t, status.History[1].Proven)
	for _, d := range u.snapshot().Duties {
		if d.Labels[agent.SetLabel] != "" {
			require.True(u.t, d.Status.Keelson.Proven, d.Name)
		}
	}

	daily, err := client.For(u.cp.Client(), u.rotas).Get(u.t.Context(), "default", "daily")
	require.NoError(u.t, err)
	require.Equal(u.t, time.Date(2000, time.January, 1, 0, 15, 0, 0, time.UTC), daily.Status.Last.UTC())
	require.Len(u.t, u.scheduledDuties(), 1)

	require.NotEmpty(u.t, u.cordonedSince())
	require.Equal(u.t, []string{harborAudience}, u.duty("bearer").Status.Keelson.Tokens)
	require.Equal(u.t, []agent.Port{{Name: hailPort, Private: true}}, u.duty("private").Status.Keelson.Ports)
}

func (u releasedServing) requireTokenLastsWithItsUnit(token string) {
	request := httptest.NewRequestWithContext(u.t.Context(), http.MethodGet, "/", nil)
	request.Header.Set("Authorization", "Bearer "+token)
	unit, err := u.self.AuthenticateUnit(request, harborAudience)
	require.NoError(u.t, err)
	require.Equal(u.t, u.duty("bearer").UID, unit.GetUID())

	u.changeDuty("bearer", func(s *dutySpec) { s.Canceled = true })
	<-time.After(time.Minute)
	_, err = u.self.AuthenticateUnit(request, harborAudience)
	require.ErrorIs(u.t, err, authn.ErrInvalid)
}

func (u releasedServing) requirePrivatePort() {
	require.NotContains(u.t, u.duty("private").Status.Address(hailPort), "192.0.2.100", "the machine's address is not published")
	conn, err := client.For(u.cp.Client(), u.duties).Dial(u.t.Context(), "default", "private", hailPort)
	require.NoError(u.t, err)
	response, err := io.ReadAll(conn)
	require.NoError(u.t, errors.Join(err, conn.Close()))
	require.Equal(u.t, "ahoy", string(response))
}

func (u releasedServing) requireCordonHolds() {
	require.Equal(u.t, string(u.readFile("serving/cordoned-since")), u.cordonedSince())
	u.createDuty("newcomer", dutySpec{Ship: cordonedShip})
	<-time.After(time.Minute)
	require.Equal(u.t, agent.Waiting, u.duty("newcomer").Status.Phase)
	u.setCordon(false)
	<-time.After(time.Minute)
	require.Equal(u.t, agent.Running, u.duty("newcomer").Status.Phase)
}

func (u releasedServing) requireProofOnlyOfNewTemplates() {
	stableSoonAfter := func(orders string) int64 {
		u.changeRoster("proven", func(r *roster) { r.Spec.Template.Spec.Orders = orders })
		<-time.After(5 * time.Second) // half of a proof
		return u.roster("proven").Status.StableRevision
	}
	require.EqualValues(u.t, 4, stableSoonAfter("second orders"))
	require.EqualValues(u.t, 4, stableSoonAfter("new orders"))
}

func (u releasedServing) setCordon(cordoned bool) {
	ships := client.For(u.cp.Client(), u.ships)
	_, err := ships.Mutate(u.t.Context(), "", cordonedShip, func(ship *kind.Object[crewSpec, crewStatus]) error {
		delete(ship.Labels, agentapi.CordonLabel)
		if cordoned {
			metav1.SetMetaDataLabel(&ship.ObjectMeta, agentapi.CordonLabel, "true")
		}
		return nil
	})
	require.NoError(u.t, err)
}

func (u releasedServing) cordonedSince() string {
	ship, err := client.For(u.cp.Client(), u.ships).Get(u.t.Context(), "", cordonedShip)
	require.NoError(u.t, err)
	return ship.Annotations[agentapi.CordonedSinceAnnotation]
}

func (u releasedServing) scheduledDuties() (names []string) {
	for _, d := range u.snapshot().Duties {
		if strings.HasPrefix(d.Name, "daily-") {
			names = append(names, d.Name)
		}
	}
	return names
}

func (u releasedServing) startAgents(token string) {
	for _, name := range []string{"fram", cordonedShip} {
		u.startShip(name, name, token, agent.Runner[*duty]{Kind: u.duties, Run: u.runServing})
	}
}

func (u releasedServing) runServing(ctx context.Context, task *agent.Task[*duty]) error {
	switch spec := task.Unit.Spec; {
	case strings.HasPrefix(task.Unit.Name, "daily-"):
		return nil
	case spec.Private:
		return answerHails(task)
	case spec.Audience != "":
		token, err := task.Token(spec.Audience)
		if err != nil {
			return err
		}
		u.tokens <- token
	}
	<-ctx.Done()
	return nil
}
