package e2e_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/container"
	kruntime "github.com/keelson-dev/keelson/runtime"
	"github.com/keelson-dev/keelson/runtime/driver"
)

// releasedOutliving is the part of a releasedFleet with containers that have outlived their agent. A fixture cannot hold a process, so
// this type is also their driver. Until the agent returns, the duty "continues" keeps running, "exits" fails, and "vanishes" is lost.
type releasedOutliving struct{ *releasedUnits }

// fixtureRoot stands for the fixture's directory in the runtime's records, which have absolute paths.
const fixtureRoot = "/FIXTURE"

func (f *releasedFleet) writeOutliving() {
	u := releasedOutliving{f.units("outliving")}
	stopControlPlane := u.startControlPlane(holdNone)
	stopAgent := u.startContainerAgent(u.agentToken())
	for _, name := range []string{"continues", "exits", "vanishes"} {
		u.createDuty(name, dutySpec{})
	}
	<-time.After(time.Minute)
	u.requirePhases(map[string]agent.Phase{"continues": agent.Running, "exits": agent.Running, "vanishes": agent.Running})
	u.saveSnapshot()
	stopControlPlane()
	stopAgent()
	u.moveRecords(u.dir, fixtureRoot)
}

func (f *releasedFleet) openOutliving() {
	u, t := releasedOutliving{f.units("outliving")}, f.t
	u.moveRecords(fixtureRoot, u.dir)
	stop := u.startControlPlane(holdAll)
	u.requireSavedSnapshot()
	before := u.duty("continues").Status
	stop()

	u.startControlPlane(holdNone)
	u.startContainerAgent("")
	<-time.After(time.Minute)
	u.requirePhases(map[string]agent.Phase{"continues": agent.Running, "exits": agent.Failed, "vanishes": agent.Running})
	require.Equal(t, []string{"vanishes"}, u.startedDuties())
	after := u.duty("continues").Status
	require.Equal(t, before.Fence, after.Fence, "it keeps its binding")
	require.Equal(t, before.AvailableAt, after.AvailableAt, "it stays available")
	require.EqualValues(t, 1, after.Starts)
	require.Equal(t, "started\nrecovered\n", u.log("continues"))
	require.Equal(t, "started\nrecovered\n", u.log("exits"))
	require.EqualValues(t, 3, u.duty("exits").Status.ExitCode)

	u.changeDuty("continues", func(s *dutySpec) { s.Canceled = true })
	<-time.After(time.Minute)
	require.Equal(t, agent.Canceled, u.duty("continues").Status.Phase)
	require.Equal(t, "started\nrecovered\nstopped\n", u.log("continues"))
}

func (u releasedOutliving) startContainerAgent(token string) (stop func()) {
	host := &container.Host{Open: func(ctx context.Context, dir string) (kruntime.Runtime, error) {
		return driver.New(ctx, u, driver.Config{Dir: dir})
	}}
	describe := func(*duty) container.Spec { return container.Spec{Command: []string{"sail"}, Outlives: true} }
	return u.startShip("fram", "agent", token, container.Runner(host, u.duties, describe))
}

func (u releasedOutliving) moveRecords(from, to string) {
	records, err := filepath.Glob(filepath.Join(u.dir, "outliving/agent/containers/runtime/*.pod.json"))
	require.NoError(u.t, err)
	require.Len(u.t, records, 3)
	for _, path := range records {
		record, err := os.ReadFile(path)
		require.NoError(u.t, err)
		require.NoError(u.t, os.WriteFile(path, []byte(strings.ReplaceAll(string(record), from, to)), 0o600))
	}
}

// Start implements driver.Driver.
func (u releasedOutliving) Start(_ context.Context, c *driver.Container) (driver.Task, error) {
	u.noteStart(c.Pod)
	fmt.Fprintln(c.Stdout, "started")
	return u.runUntilStopped(c), nil
}

// Recover implements driver.Recoverer.
func (u releasedOutliving) Recover(_ context.Context, c *driver.Container) (driver.Task, error) {
	if c.Pod == "vanishes" {
		return nil, driver.ErrNotFound
	}
	fmt.Fprintln(c.Stdout, "recovered")
	if c.Pod == "exits" {
		return driver.Go(func(context.Context) (int, error) { return 3, nil }), nil
	}
	return u.runUntilStopped(c), nil
}

func (u releasedOutliving) runUntilStopped(c *driver.Container) driver.Task {
	return driver.Go(func(ctx context.Context) (int, error) {
		select {
		case <-ctx.Done():
			fmt.Fprintln(c.Stdout, "stopped")
		case <-u.t.Context().Done():
		}
		return 0, nil
	})
}
