package e2e_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// releasedUnits is the part of a releasedFleet with declared units: one in each phase, sets with a history, a saved log, and the DataDir
// of their agent. The control plane stopped before the agent did, so the agent has outcomes that it could not report.
type releasedUnits struct {
	*releasedFleet
	part    string // its directory in the fixture
	duties  kind.Type[*duty]
	rosters kind.Type[*roster]

	configure func(*controlplane.Config) // adds to the control plane; may be nil

	cp      *controlplane.ControlPlane
	caHash  string
	offline chan struct{} // closed to end the duty "unreported"

	mu      sync.Mutex
	started []string // the duties that this process has started
}

type (
	dutySpec struct {
		Orders    string              `json:"orders,omitempty"`
		OnLost    agent.LossPolicy    `json:"onLost,omitempty"`
		Restart   agent.RestartPolicy `json:"restart,omitempty"`
		Suspended bool                `json:"suspended,omitempty"`
		Canceled  bool                `json:"canceled,omitempty"`
		Data      bool                `json:"data,omitempty"`
		Sleeps    bool                `json:"sleeps,omitempty"`
		Ship      string              `json:"ship,omitempty"`
		Audience  string              `json:"audience,omitempty"`
		Private   bool                `json:"private,omitempty"`
		Serves    bool                `json:"serves,omitempty"`
	}
	dutyStatus struct {
		agent.UnitStatus `json:",inline"`
		Report           string `json:"report,omitempty"`
	}
	duty   = kind.Object[dutySpec, dutyStatus]
	roster = agent.Set[dutySpec]
)

// unitsSnapshot is what the file PART.json holds.
type unitsSnapshot struct {
	Duties  []*duty   `json:"duties"`
	Rosters []*roster `json:"rosters"`
}

const (
	unitsHost = 1
	hailPort  = "hail"
)

func (f *releasedFleet) units(part string) *releasedUnits {
	duties := kind.Must(kind.Define[dutySpec, dutyStatus]("games.example.com/v1", "Duty"))
	rosters := kind.Must(agent.DefineSet[dutySpec](duties.Kind(), "Roster"))
	return &releasedUnits{releasedFleet: f, part: part, duties: duties, rosters: rosters, offline: make(chan struct{})}
}

func (f *releasedFleet) writeUnits() {
	u := f.units("units")
	// Some phases pass at once, so a duty that is named after a phase is held when it gets there.
	stopControlPlane := u.startControlPlane(func(old kind.Instance) bool {
		d, ok := old.(*duty)
		return ok && strings.EqualFold(d.Name, string(d.Status.Phase))
	})
	stopAgent := u.startAgent(u.agentToken())

	template := agent.Template[dutySpec]{Spec: dutySpec{Orders: "first orders", Restart: agent.Always}}
	u.createRoster("replicas", agent.SetSpec[dutySpec]{Template: template, Replicas: new(int32(2))})
	u.createRoster("per-agent", agent.SetSpec[dutySpec]{Template: template, PerAgent: true})
	for _, name := range []string{"bound", "running", "stopping", "stopped", "succeeded", "failed", "canceled"} {
		u.createDuty(name, dutySpec{})
	}
	u.createDuty("waiting", dutySpec{Suspended: true})
	u.createDuty("stay", dutySpec{OnLost: agent.Stay})
	u.createDuty("unreported", dutySpec{OnLost: agent.Stay})
	u.createDuty("exclusive", dutySpec{OnLost: agent.Exclusive})
	<-time.After(time.Minute)
	u.changeDuty("stopping", func(s *dutySpec) { s.Canceled = true })
	u.changeDuty("canceled", func(s *dutySpec) { s.Canceled = true })
	u.changeDuty("stopped", func(s *dutySpec) { s.Suspended = true })
	u.rollOut("second orders")
	u.requireWrittenState()

	u.saveSnapshot()
	stopControlPlane()
	close(u.offline)
	<-time.After(time.Second)
	stopAgent()
}

func (f *releasedFleet) openUnits() {
	u, t := f.units("units"), f.t

	// The control plane alone has every object, and the saved logs.
	stop := u.startControlPlane(holdAll)
	before := u.requireSavedSnapshot()
	u.requireWrittenState()
	require.Equal(t, "start 1 of succeeded\n", u.log("succeeded"))
	require.Equal(t, "start 1 of failed\n", u.log("failed"))
	stop()

	// The agent alone starts the Stay unit that has not ended, and no other.
	u.startAgent("")
	<-time.After(time.Minute)
	require.Equal(t, []string{"stay"}, u.startedDuties())

	// Together they resume, which the agent can do only with its stored certificate.
	u.startControlPlane(holdNone)
	<-time.After(5 * time.Minute)
	require.True(t, u.agentReady(u.cp))
	u.requirePhases(map[string]agent.Phase{
		"waiting": agent.Waiting, "bound": agent.Running, "running": agent.Running, "stopping": agent.Canceled, "stopped": agent.Waiting,
		"succeeded": agent.Succeeded, "failed": agent.Failed, "canceled": agent.Canceled,
		"stay": agent.Running, "unreported": agent.Succeeded, "exclusive": agent.Running,
	})
	want := []string{"bound", "exclusive", "running", "stay"}
	for _, old := range before.Duties {
		now := u.duty(old.Name) // a set has replaced none
		if old.Labels[agent.SetLabel] != "" {
			require.True(t, now.Status.Available(), old.Name)
			want = append(want, old.Name)
		}
		if old.Name == "stay" {
			require.Equal(t, old.Status.Fence, now.Status.Fence, "it keeps its binding")
			require.EqualValues(t, 2, now.Status.Starts)
			require.Equal(t, "resumed", now.Status.Report, "it keeps its directory")
		}
	}
	require.ElementsMatch(t, want, u.startedDuties())
	require.Equal(t, "start 1 of stay\nstart 2 of stay\n", u.log("stay"))
	require.Equal(t, "start 1 of unreported\n", u.log("unreported"))

	// A set recognizes a template from its history.
	u.rollOut("first orders")
	for i, now := range u.snapshot().Rosters {
		history := before.Rosters[i].Status.History
		require.EqualValues(t, 3, now.Status.StableRevision, now.Name)
		require.Len(t, now.Status.History, 2, now.Name)
		history[1].Proven = now.Status.History[0].Proven // which depends on how long its units have run
		history[1].Result = "Complete"
		require.Equal(t, history[1], now.Status.History[0], now.Name)
		require.Equal(t, history[0].Hash, now.Status.History[1].Hash, now.Name)
	}
}

// requireWrittenState checks that the fixture has what it is meant to have.
func (u *releasedUnits) requireWrittenState() {
	u.requirePhases(map[string]agent.Phase{
		"waiting": agent.Waiting, "bound": agent.Bound, "running": agent.Running, "stopping": agent.Stopping, "stopped": agent.Stopped,
		"succeeded": agent.Succeeded, "failed": agent.Failed, "canceled": agent.Canceled,
		"stay": agent.Running, "unreported": agent.Running, "exclusive": agent.Running,
	})
	require.Equal(u.t, "began", u.duty("stay").Status.Report)
	require.NotEmpty(u.t, u.duty("exclusive").Status.Session)
	rosters := u.snapshot().Rosters
	require.Len(u.t, rosters, 2)
	for _, r := range rosters {
		require.Len(u.t, r.Status.History, 2, r.Name)
		require.EqualValues(u.t, 2, r.Status.StableRevision, r.Name)
		require.Positive(u.t, r.Status.AvailableReplicas, r.Name)
	}
}

// requirePhases checks the duties that belong to no set.
func (u *releasedUnits) requirePhases(want map[string]agent.Phase) {
	got := map[string]agent.Phase{}
	for _, d := range u.snapshot().Duties {
		if d.Labels[agent.SetLabel] == "" {
			got[d.Name] = d.Status.Phase
		}
	}
	require.Equal(u.t, want, got)
}

// startControlPlane starts a control plane that rejects changes to the duties and rosters that are held.
func (u *releasedUnits) startControlPlane(held func(old kind.Instance) bool) (stop func()) {
	cfg := u.config(u.part+"/controlplane", unitsHost)
	cfg.Kinds = []*kind.Kind{u.ships.Kind(), u.duties.Kind(), u.rosters.Kind()}
	cfg.Agents = []controlplane.Agents{{
		Kind:  u.ships.Kind(),
		Offer: func(kind.Instance) agent.Offer { return agent.Offer{Resources: agent.Resources{"hands": 100}} },
		Runs:  []agent.AnyUnits{agent.Units[*duty]{Kind: u.duties, Needs: dutyNeeds, Sets: u.rosters.Kind()}},
	}}
	cfg.Admission = []admission.Plugin{{Name: "Hold", Validate: func(_ context.Context, r *admission.Request) error {
		switch r.Old.(type) {
		case *duty, *roster:
			if held(r.Old) {
				return apierrors.NewServiceUnavailable("the test holds " + r.Name)
			}
		}
		return nil
	}}}
	if u.configure != nil {
		u.configure(&cfg)
	}
	var err error
	u.cp, err = controlplane.New(cfg)
	require.NoError(u.t, err)
	stop = u.run(u.cp.Run)
	u.awaitReady(u.cp)
	u.caHash, err = u.cp.CAHash(u.t.Context())
	require.NoError(u.t, err)
	return stop
}

func holdAll(kind.Instance) bool  { return true }
func holdNone(kind.Instance) bool { return false }

func dutyNeeds(d *duty) agent.Needs {
	needs := agent.Needs{
		Resources: agent.Resources{"hands": 1}, Policy: agent.Policy{OnLost: d.Spec.OnLost, Restart: d.Spec.Restart},
		Suspended: d.Spec.Suspended, Canceled: d.Spec.Canceled, Data: agent.Data{Keep: d.Spec.Data}, Agent: d.Spec.Ship,
	}
	if d.Spec.Sleeps {
		needs.Ports, needs.SleepAfter = []agent.Port{{Name: hailPort}}, time.Minute
	}
	if d.Spec.Serves {
		needs.Ports = []agent.Port{{Name: hailPort}}
	}
	if d.Spec.Private {
		needs.Ports = []agent.Port{{Name: hailPort, Private: true}}
	}
	if d.Spec.Audience != "" {
		needs.Tokens = []string{d.Spec.Audience}
	}
	return needs
}

func (u *releasedUnits) agentToken() string {
	token, err := u.cp.AgentToken(u.t.Context(), u.ships.Kind(), time.Hour)
	require.NoError(u.t, err)
	return token
}

func (u *releasedUnits) startAgent(token string) (stop func()) {
	return u.startShip("fram", "agent", token, agent.Runner[*duty]{Kind: u.duties, Run: u.runDuty})
}

func (u *releasedUnits) startShip(name, dataDir, token string, runner agent.Runner[*duty]) (stop func()) {
	ship := u.ships.New()
	ship.Name = name
	a, err := agent.Join(u.t.Context(), agent.Config{
		Servers: []string{fmt.Sprintf("https://192.0.2.%d:6443", unitsHost)}, CAHash: u.caHash, Token: token, Dial: u.dial,
		DataDir: filepath.Join(u.dir, u.part, dataDir), Kind: u.ships.Kind(), Object: ship,
		Runners: []agent.AnyRunner{runner},
	})
	require.NoError(u.t, err)
	return u.run(func(ctx context.Context) error {
		ctx = agentapi.WithNetwork(ctx, &memnet.Network{}, netip.MustParseAddr("192.0.2.100")) // for the ports of its units
		return errors.Join(a.Run(ctx), a.Close())
	})
}

// runDuty acts by the duty's name. It counts its starts in its directory, because the status lacks one that happens offline.
func (u *releasedUnits) runDuty(ctx context.Context, task *agent.Task[*duty]) error {
	name := task.Unit.Name
	u.noteStart(name)
	earlier, err := os.ReadDir(task.Dir)
	if err != nil {
		return err
	}
	start := fmt.Sprint("start ", len(earlier)+1)
	if err := os.WriteFile(filepath.Join(task.Dir, start), nil, 0o600); err != nil {
		return err
	}
	fmt.Fprintln(task.Log, start, "of", name)
	switch name {
	case "succeeded":
		return nil
	case "failed":
		return errors.New("ran aground")
	case "unreported":
		select {
		case <-u.offline:
		case <-ctx.Done():
		}
		return nil
	case "stay":
		report := "began"
		if len(earlier) > 0 {
			report = "resumed"
		}
		if err := task.UpdateStatus(ctx, func(d *duty) { d.Status.Report = report }); err != nil {
			return err
		}
	}
	<-ctx.Done()
	return nil
}

func (u *releasedUnits) noteStart(name string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.started = append(u.started, name)
}

func (u *releasedUnits) startedDuties() []string {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.Clone(u.started)
}

func (u *releasedUnits) createDuty(name string, spec dutySpec) {
	d := &duty{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name}, Spec: spec}
	_, err := client.For(u.cp.Client(), u.duties).Create(u.t.Context(), d)
	require.NoError(u.t, err)
}

func (u *releasedUnits) changeDuty(name string, change func(*dutySpec)) {
	_, err := client.For(u.cp.Client(), u.duties).Mutate(u.t.Context(), "default", name, func(d *duty) error {
		change(&d.Spec)
		return nil
	})
	require.NoError(u.t, err)
}

func (u *releasedUnits) duty(name string) *duty {
	d, err := client.For(u.cp.Client(), u.duties).Get(u.t.Context(), "default", name)
	require.NoError(u.t, err)
	return d
}

func (u *releasedUnits) log(name string) string {
	log, err := client.For(u.cp.Client(), u.duties).Stream(u.t.Context(), "default", name, "log", nil)
	require.NoError(u.t, err)
	text, err := io.ReadAll(log)
	require.NoError(u.t, errors.Join(err, log.Close()))
	return string(text)
}

func (u *releasedUnits) createRoster(name string, spec agent.SetSpec[dutySpec]) {
	spec.Template.Metadata.Labels = map[string]string{"deck": "upper"}
	r := &roster{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name}, Spec: spec}
	_, err := client.For(u.cp.Client(), u.rosters).Create(u.t.Context(), r)
	require.NoError(u.t, err)
}

func (u *releasedUnits) changeRoster(name string, change func(*roster)) {
	_, err := client.For(u.cp.Client(), u.rosters).Mutate(u.t.Context(), "default", name, func(r *roster) error {
		change(r)
		return nil
	})
	require.NoError(u.t, err)
}

func (u *releasedUnits) roster(name string) *roster {
	r, err := client.For(u.cp.Client(), u.rosters).Get(u.t.Context(), "default", name)
	require.NoError(u.t, err)
	return r
}

// rollOut changes the template of each set, and gives the rollouts time to complete.
func (u *releasedUnits) rollOut(orders string) {
	for _, r := range u.snapshot().Rosters {
		u.changeRoster(r.Name, func(r *roster) {
			metav1.SetMetaDataAnnotation(&r.ObjectMeta, "kubernetes.io/change-cause", orders)
			r.Spec.Template.Spec.Orders = orders
		})
	}
	<-time.After(time.Minute)
}

func (u *releasedUnits) saveSnapshot() {
	data, err := json.Marshal(u.snapshot())
	require.NoError(u.t, err)
	u.writeFile(u.part+".json", data)
}

// requireSavedSnapshot checks that the control plane has the objects of saveSnapshot, and returns them.
func (u *releasedUnits) requireSavedSnapshot() unitsSnapshot {
	snapshot := u.snapshot()
	data, err := json.Marshal(snapshot)
	require.NoError(u.t, err)
	require.JSONEq(u.t, string(u.readFile(u.part+".json")), string(data))
	return snapshot
}

func (u *releasedUnits) snapshot() unitsSnapshot {
	duties, err := client.For(u.cp.Client(), u.duties).List(u.t.Context())
	require.NoError(u.t, err)
	rosters, err := client.For(u.cp.Client(), u.rosters).List(u.t.Context())
	require.NoError(u.t, err)
	return unitsSnapshot{Duties: duties.Items, Rosters: rosters.Items}
}
