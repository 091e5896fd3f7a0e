package agent_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

func (f *farm) createKeepingSet(name string, adjust func(*agent.SetSpec[jobSpec])) {
	set := collectors.New()
	set.Namespace, set.Name, set.Spec.Template.Spec = "default", name, keeping(agent.Move, 0)
	adjust(&set.Spec)
	_, err := client.For(f.cp.Client(), collectors).Create(f.t.Context(), set)
	require.NoError(f.t, err)
	pass(5 * time.Second)
}

func (f *farm) startEmpty(name string) {
	require.NoError(f.t, agent.GiveUpData(f.t.Context(), f.cp.Client(), jobs, f.job(name)))
	pass(timeout)
}

func (f *farm) currentDataID(name string) string {
	j := f.job(name)
	owner := agentapi.DataOwnerOf(jobs.Kind().String(), j, j.Status.Data().Set)
	return agentapi.DataDirectory{Owner: owner, Generation: j.Status.Data().Generation}.Name()
}

func (f *farm) requireUndecided(name, id string) {
	f.t.Helper()
	f.requireWaitsForData(name, `run "data adopt `+id+`" to use that, or "data give-up job/`+name+` -n default" to start empty`)
	require.Equal(f.t, "DataUndecided", f.job(name).Status.Data().Reason)
}

func TestAUnitWaitsBesideTheDataThatARestoreHasLeftUnowned(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.dataHost("a")
		restore := f.backupForData()
		f.submit("j", keeping(agent.Move, 0))
		id := f.currentDataID("j")
		f.expect("j@a new")

		restore()
		pass(2 * time.Second)
		f.submit("j", keeping(agent.Move, 0))
		f.submit("fresh", keeping(agent.Move, 0))
		pass(2 * timeout)
		f.stop()
		f.start()
		pass(timeout)
		f.expect("fresh@a new")
		f.requireUndecided("j", id)

		f.startEmpty("j")
		f.expect("j@a new")
		require.Len(t, f.dataDirs(a), 3)

		f.deleteWithData("j", client.GracePeriod(0))
		f.submit("j", keeping(agent.Move, 0))
		f.expect("j@a new") // the decision holds
	})
}

func TestANewUnitWaitsForTheMachineThatMayHaveItsData(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.dataHost("a")
		restore := f.backupForData()
		f.submit("j", keeping(agent.Move, 0))
		id := f.currentDataID("j")
		f.dataHost("b")
		f.expect("j@a new")
		f.crash(a)

		restore()
		f.dataHost("c")
		pass(3 * timeout)
		f.submit("j", keeping(agent.Move, 0))
		pass(timeout)
		f.requireWaitsForData("j", "has not reported since, such as a")

		f.setCut(false, "a")
		f.boot(a.cfg)
		pass(3 * timeout) // the message follows with a back-off
		f.expect()
		f.requireUndecided("j", id)
	})
}

func TestAUnitDoesNotGiveUpByItselfBesideUnownedData(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.dataHost("a")
		f.submit("j", keeping(agent.Exclusive, time.Second))
		restore := f.backupForData()
		f.deleteWithData("j")
		pass(timeout)
		f.submit("j", keeping(agent.Exclusive, time.Second))
		id := f.currentDataID("j")
		f.expect("j@a new", "j@a new")

		restore()
		pass(6 * timeout)
		f.expect()
		require.Contains(t, f.job("j").Status.Data().Unavailable, "data adopt "+id)
		f.startEmpty("j")
		f.expect("j@a new")
	})
}

func TestASetWaitsBesideItsDataAfterARestoreAndAfterADeletion(t *testing.T) {
	testenv.Long(t)
	ordered := func(s *agent.SetSpec[jobSpec]) { s.Ordered = true }
	inFarm(t, func(t *testing.T, f *farm) {
		f.dataHost("a")
		f.createKeepingSet("old", ordered)
		restore := f.backupForData()
		f.createKeepingSet("new", ordered)
		id := f.currentDataID("new-0")
		f.expect("old-0@a new", "new-0@a new")

		restore()
		f.createKeepingSet("new", ordered)
		pass(3 * timeout)
		f.requireUndecided("new-0", id)
		id = f.currentDataID("old-0")
		require.NoError(t, client.For(f.cp.Client(), collectors).Delete(t.Context(), "default", "old"))
		pass(timeout)
		f.createKeepingSet("old", ordered)
		f.requireUndecided("old-0", id)
		f.startEmpty("old-0")
		f.expect("old-0@a new")
	}, withCollectors)
}
