package e2e_test

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/controlplane"
)

// releasedMoved is the part of a releasedFleet with lasting data that has moved from one agent to the other: that of a unit, of a member of
// an ordered set, and of a sleeping unit, which has not started since, so that its old directory is still there.
type releasedMoved struct {
	releasedLasting
	pool controlplane.Agents
}

func (f *releasedFleet) moved(era string) *releasedMoved {
	u := &releasedMoved{releasedLasting: releasedLasting{releasedUnits: f.units("moved"), era: era}}
	u.configure = func(cfg *controlplane.Config) { u.pool = cfg.Agents[0] }
	return u
}

func (f *releasedFleet) writeMoved() {
	u := f.moved(beforeUpgrade)
	stop := u.startControlPlane(holdNone)
	u.startAgents(u.agentToken())
	keeps := agent.Template[dutySpec]{Spec: dutySpec{Data: true, Restart: agent.Always}}
	u.createDuty("own", keeps.Spec)
	u.createDuty("sleeper", dutySpec{Data: true, Sleeps: true})
	u.createRoster("ordered", agent.SetSpec[dutySpec]{Template: keeps, Ordered: true})
	<-time.After(3 * time.Minute)

	for _, name := range []string{"own", "ordered-0", "sleeper"} {
		u.move(name)
	}
	for _, name := range []string{"own", "ordered-0"} {
		u.requireDiary(name, beforeUpgrade, beforeUpgrade)
		u.requireOneCopy(name)
	}
	u.saveSnapshot()
	stop() // before the agents, so the store stays as in the snapshot
}

func (f *releasedFleet) openMoved() {
	u, t := f.moved(afterUpgrade), f.t
	stop := u.startControlPlane(holdAll)
	before := u.requireSavedSnapshot()
	require.Len(t, before.Duties, 3)
	stop()

	u.startControlPlane(holdNone)
	u.startAgents("")
	<-time.After(5 * time.Minute)
	require.Equal(t, []string{"fram", "maud"}, u.holders("sleeper"))
	u.requireSleeperWakes()
	<-time.After(time.Minute)
	for _, old := range before.Duties {
		require.Equal(t, old.Status.Data(), u.duty(old.Name).Status.Data(), old.Name)
		u.requireOneCopy(old.Name)
	}
	require.Equal(t, "sleeper: before after", u.duty("sleeper").Status.Report)
	u.requireDiary("own", beforeUpgrade, beforeUpgrade, afterUpgrade)

	// A member's successor finds the data on its new agent, and the former one takes data back.
	u.changeRoster("ordered", func(r *roster) { r.Spec.Template.Spec.Orders = "second orders" })
	<-time.After(2 * time.Minute)
	u.requireDiary("ordered-0", beforeUpgrade, beforeUpgrade, afterUpgrade, afterUpgrade)
	u.move("own")
	u.requireOneCopy("own")
	u.requireDiary("own", beforeUpgrade, beforeUpgrade, afterUpgrade, afterUpgrade)
}

// move takes a duty and its data to the other agent.
func (u *releasedMoved) move(name string) {
	from := u.duty(name).Status.Data().Agent
	move := controlplane.DataMove{Kind: u.duties.Kind(), Namespace: "default", Name: name}
	moved, err := u.pool.MoveData(u.t.Context(), u.cp.Client(), move)
	require.NoError(u.t, err, name)
	require.NotEqual(u.t, from, moved.Agent, name)
	<-time.After(time.Minute)
}

// requireOneCopy checks that only the agent in a duty's status has its diary.
func (u *releasedMoved) requireOneCopy(name string) {
	require.Equal(u.t, []string{u.duty(name).Status.Data().Agent}, u.holders(name), name)
}

// holders returns the agents that have a copy of a duty's diary.
func (u *releasedMoved) holders(name string) (holders []string) {
	part := os.DirFS(filepath.Join(u.dir, u.part))
	require.NoError(u.t, fs.WalkDir(part, ".", func(file string, _ fs.DirEntry, err error) error {
		if err != nil || path.Base(file) != "diary" {
			return err
		}
		diary, err := fs.ReadFile(part, file)
		if holder, _, _ := strings.Cut(file, "/"); strings.HasPrefix(string(diary), name+":") {
			holders = append(holders, holder)
		}
		return err
	}))
	return holders
}
