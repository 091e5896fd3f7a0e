package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
)

// releasedLasting is the part of a releasedFleet with the state that must outlive a run: the data of units and sets on two agents, an array
// that is half done, a claim and a sleeping unit.
type releasedLasting struct {
	*releasedUnits
	era string // which units write into their data
}

const (
	beforeUpgrade = "before"
	afterUpgrade  = "after"
)

func (f *releasedFleet) writeLasting() {
	u := releasedLasting{f.units("lasting"), beforeUpgrade}
	stop := u.startControlPlane(holdNone)
	u.startAgents(u.agentToken())

	keeps := agent.Template[dutySpec]{Spec: dutySpec{Data: true, Restart: agent.Always}}
	u.createDuty("own", keeps.Spec)
	u.createDuty("sleeper", dutySpec{Data: true, Sleeps: true})
	u.createRoster("ordered", agent.SetSpec[dutySpec]{Template: keeps, Ordered: true, Replicas: new(int32(3))})
	u.createRoster("per-agent", agent.SetSpec[dutySpec]{Template: keeps, PerAgent: true})
	u.createRoster("pool", agent.SetSpec[dutySpec]{Template: keeps, Spare: &agent.Spare{Units: intstr.FromInt32(1), Max: 3}})
	u.createRoster("array", agent.SetSpec[dutySpec]{Completions: new(int32(6)), Replicas: new(int32(2)), MaxFailedIndexes: 1})
	<-time.After(time.Minute)
	u.writeFile("lasting/claimed", []byte(u.claim("first").Name))
	u.requireDiary("ordered-2", beforeUpgrade)
	u.changeRoster("ordered", func(r *roster) { r.Spec.Replicas = new(int32(2)) }) // this retains the data of the third member
	<-time.After(2 * time.Minute)
	u.requireLastingState()
	u.saveSnapshot()
	stop() // before the agents, so the store stays as in the snapshot
}

func (f *releasedFleet) openLasting() {
	u, t := releasedLasting{f.units("lasting"), afterUpgrade}, f.t
	stop := u.startControlPlane(holdAll)
	before := u.requireSavedSnapshot()
	u.requireLastingState()
	stop()

	u.startControlPlane(holdNone)
	u.startAgents("")
	<-time.After(5 * time.Minute)
	u.requireSleeperWakes()
	for _, old := range before.Duties {
		if old.Spec.Data {
			now := u.duty(old.Name)
			require.Equal(t, old.UID, now.UID, "%s was replaced", old.Name)
			require.Equal(t, old.Status.Data(), now.Status.Data(), old.Name)
			u.requireDiary(old.Name, beforeUpgrade, afterUpgrade)
		}
	}
	u.requireArrayFinished()
	u.requireClaimHolds()
	u.requireMembersKeepData()
}

// requireLastingState checks that the fixture has what it is meant to have.
func (u releasedLasting) requireLastingState() {
	withData := map[string]int{}
	for _, d := range u.snapshot().Duties {
		if data := d.Status.Data(); data != nil && data.Created {
			withData[d.Labels[agent.SetLabel]]++
		}
	}
	require.Equal(u.t, map[string]int{"": 2, "ordered": 2, "per-agent": 2, "pool": 2}, withData, "by set")
	require.True(u.t, u.duty("sleeper").Status.Asleep())
	require.EqualValues(u.t, 1, u.roster("pool").Status.BusyReplicas)
	array := u.roster("array").Status.Array
	require.Equal(u.t, "0,2", array.SucceededIndexes)
	require.Equal(u.t, "1", array.FailedIndexes)
}

func (u releasedLasting) requireSleeperWakes() {
	require.True(u.t, u.duty("sleeper").Status.Asleep())
	require.NotContains(u.t, u.startedDuties(), "sleeper")
	conn, err := client.For(u.cp.Client(), u.duties).Dial(u.t.Context(), "default", "sleeper", hailPort)
	require.NoError(u.t, err)
	response, err := io.ReadAll(conn)
	require.NoError(u.t, errors.Join(err, conn.Close()))
	require.Equal(u.t, "ahoy", string(response))
}

func (u releasedLasting) requireArrayFinished() {
	status := u.roster("array").Status
	require.Equal(u.t, "0,2-5", status.Array.SucceededIndexes)
	require.Equal(u.t, "1", status.Array.FailedIndexes)
	require.True(u.t, meta.IsStatusConditionTrue(status.Conditions, "Failed"), "it ends, with its failed index: %+v", status)
	started := slices.DeleteFunc(u.startedDuties(), func(name string) bool { return !strings.HasPrefix(name, "array-") })
	require.Len(u.t, started, 3, "an index with a result does not run again")
}

func (u releasedLasting) requireClaimHolds() {
	claimed := string(u.readFile("lasting/claimed"))
	require.Equal(u.t, claimed, u.claim("first").Name)
	require.NotEqual(u.t, claimed, u.claim("second").Name)
	<-time.After(time.Minute)
	status := u.roster("pool").Status
	require.EqualValues(u.t, 2, status.BusyReplicas)
	require.EqualValues(u.t, 3, status.AvailableReplicas)
}

// requireMembersKeepData scales the ordered set up, and then replaces its members.
func (u releasedLasting) requireMembersKeepData() {
	u.changeRoster("ordered", func(r *roster) { r.Spec.Replicas = new(int32(3)) })
	<-time.After(time.Minute)
	u.changeRoster("ordered", func(r *roster) { r.Spec.Template.Spec.Orders = "second orders" })
	<-time.After(2 * time.Minute)
	for i := range 3 {
		u.requireDiary(fmt.Sprint("ordered-", i), beforeUpgrade, afterUpgrade, afterUpgrade)
	}
}

// requireDiary checks that a duty is available, with data that it has initialized once and has used in one start for each of eras.
func (u releasedLasting) requireDiary(name string, eras ...string) {
	status := u.duty(name).Status
	require.True(u.t, status.Available(), "%s: %+v", name, status)
	require.Equal(u.t, name+": "+strings.Join(eras, " "), status.Report)
}

func (u releasedLasting) claim(id string) *duty {
	units := agent.Units[*duty]{Kind: u.duties, Sets: u.rosters.Kind()}
	request := agent.ClaimRequest{Namespace: "default", Set: "pool", ID: id, Wait: time.Second}
	d, err := agent.Claim(u.t.Context(), u.cp.Client(), units, request, nil)
	require.NoError(u.t, err)
	return d
}

func (u releasedLasting) startAgents(token string) {
	for _, name := range []string{"fram", "maud"} {
		u.startShip(name, name, token, agent.Runner[*duty]{Kind: u.duties, Run: u.runLasting})
	}
}

func (u releasedLasting) runLasting(ctx context.Context, task *agent.Task[*duty]) error {
	u.noteStart(task.Unit.Name)
	if task.Unit.Labels[agent.SetLabel] == "array" {
		return u.runIndex(ctx, agent.Index(task.Unit))
	}
	if err := u.writeDiary(ctx, task); err != nil {
		return err
	}
	if task.Unit.Spec.Sleeps {
		return answerHails(task)
	}
	<-ctx.Done()
	return nil
}

func (u releasedLasting) runIndex(ctx context.Context, index int) error {
	if index == 1 {
		return errors.New("ran aground")
	}
	if index > 2 && u.era == beforeUpgrade {
		<-ctx.Done()
	}
	return nil
}

// writeDiary adds this start to a file in the duty's data, and reports the whole file.
func (u releasedLasting) writeDiary(ctx context.Context, task *agent.Task[*duty]) (err error) {
	path := filepath.Join(task.DataDir, "diary")
	diary := []byte(task.Unit.Name + ":")
	if !task.NewData {
		if diary, err = os.ReadFile(path); err != nil {
			return err
		}
	}
	diary = append(diary, " "+u.era...)
	if err := os.WriteFile(path, diary, 0o600); err != nil {
		return err
	}
	return task.UpdateStatus(ctx, func(d *duty) { d.Status.Report = string(diary) })
}

func answerHails(task *agent.Task[*duty]) error {
	listener, err := task.Listen(hailPort)
	if err != nil {
		return err
	}
	for {
		conn, err := listener.Accept()
		if err != nil {
			return err
		}
		_, err = io.WriteString(conn, "ahoy")
		if err = errors.Join(err, conn.Close()); err != nil {
			return err
		}
	}
}
