package agent_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// continueOnLaterData does what "rollout continue" does to a set, and "data continue" to a unit.
func (f *farm) continueOnLaterData(k *kind.Kind, name string) {
	patch := fmt.Appendf(nil, `{"metadata":{"annotations":{"agent.keelson.dev/continued-at":%q}}}`, time.Now().Format(time.RFC3339Nano))
	_, err := client.For(f.cp.Client(), kind.Untyped(k)).Patch(f.t.Context(), "default", name, types.MergePatchType, patch)
	require.NoError(f.t, err)
}

// restoreProblems describes the current problems that a restore causes.
func (f *farm) restoreProblems() (lines []string) {
	current, _, err := f.cp.Problems(f.t.Context())
	require.NoError(f.t, err)
	for _, p := range current {
		if p.Cause == "RunHeld" || p.Cause == "StartHeld" {
			lines = append(lines, p.Message)
		}
	}
	return lines
}

func (f *farm) requireRemedy(command string) {
	f.t.Helper()
	require.Contains(f.t, strings.Join(f.restoreProblems(), "\n"), command)
}

// writerHost records each version that gets a directory, for its preparation or its run.
func (f *farm) writerHost(name string) *host {
	return f.host(name, withRunner(agent.Runner[*job]{
		Prepare: func(_ context.Context, t *task) error {
			f.record(fmt.Sprint("prepare v", t.Unit.Spec.Seconds))
			return nil
		},
		Run: func(ctx context.Context, t *task) error {
			f.record(fmt.Sprint("+v", t.Unit.Spec.Seconds))
			<-ctx.Done()
			return nil
		},
	}))
}

func TestARestoreRunsNoEarlierVersionOnLaterData(t *testing.T) {
	testenv.Long(t)
	shapes := map[string]func(*agent.SetSpec[jobSpec]){
		"unit":     nil,
		"perAgent": perAgentWithData,
		"ordered":  func(s *agent.SetSpec[jobSpec]) { orderedWithData(s); s.Replicas = new(int32(1)) },
	}
	for name, shape := range shapes {
		for _, state := range []string{"running", "rebooted", "asleep"} {
			for want, order := range []string{"command", "manifest", "new manifest"} {
				if state == "asleep" && name == "perAgent" {
					continue
				}
				t.Run(name+"/"+state+"/"+order, func(t *testing.T) {
					inFarm(t, func(t *testing.T, f *farm) { f.restoreEarlierVersion(shape, state, want) }, withGroupSets)
				})
			}
		}
	}
}

// restoreEarlierVersion restores v0 after v1 has run, and then orders a version. shape is nil for a single unit.
func (f *farm) restoreEarlierVersion(shape func(*agent.SetSpec[jobSpec]), state string, want int) {
	a := f.writerHost("a")
	k, name, command := groupSets.Kind(), "crew", "rollout continue"
	apply := func(version int) { f.changeCrew(toVersion(version)) }
	if shape == nil {
		k, name, command = jobs.Kind(), "j", "data continue"
		apply = func(version int) { require.NoError(f.t, f.edit(func(s *jobSpec) { s.Seconds = version })) }
		f.submit("j", keeping(agent.Stay, 0))
	} else {
		f.changeCrew(shape)
	}
	if state == "asleep" {
		f.allowSleep(shape == nil)
	}
	restore := f.backupForData()
	apply(1)
	require.Contains(f.t, f.takeHistory(), "+v1")
	switch state {
	case "rebooted":
		f.crash(a)
	case "asleep":
		pass(2 * timeout)
	}

	restore()
	if state == "rebooted" {
		f.setCut(false, "a")
		f.boot(a.cfg)
	}
	pass(5 * timeout)
	require.NotContains(f.t, strings.Join(f.takeHistory(), " "), "v0")
	f.requireRemedy(command)

	if want == 0 {
		f.continueOnLaterData(k, name)
	} else {
		apply(want)
	}
	pass(timeout * 3 / 4)
	history := f.takeHistory()
	if shape != nil || want != 1 { // a single unit's run may simply continue
		require.Equal(f.t, []string{fmt.Sprint("prepare v", want), fmt.Sprint("+v", want)}, history)
	}
	require.Empty(f.t, f.restoreProblems())
}

// allowSleep lets the unit j, or the members of crew, fall asleep after a timeout.
func (f *farm) allowSleep(single bool) {
	change := func(s *jobSpec) { s.Needs.Ports, s.Needs.SleepAfter = []agent.Port{{Name: "web"}}, timeout }
	if !single {
		f.changeCrew(func(s *agent.SetSpec[jobSpec]) { change(&s.Template.Spec) })
		return
	}
	require.NoError(f.t, f.edit(func(s *jobSpec) { s.Needs.Suspended = true }))
	require.NoError(f.t, f.edit(func(s *jobSpec) { change(s); s.Needs.Suspended = false }))
}

func TestARestartAfterARestoreIsNoOrderToGoBack(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.writerHost("a")
		f.changeCrew(func(s *agent.SetSpec[jobSpec]) { orderedWithData(s); s.Replicas = new(int32(1)) })
		restore := f.backupForData()
		f.changeCrew(toVersion(1))
		require.Contains(t, f.takeHistory(), "+v1")

		restore()
		pass(2 * timeout)
		f.changeCrew(func(s *agent.SetSpec[jobSpec]) {
			s.Template.Metadata.Annotations = map[string]string{"kubectl.kubernetes.io/restartedAt": "now"}
		})
		pass(3 * timeout)
		require.Empty(t, f.takeHistory())
		f.requireRemedy("rollout continue")

		f.continueOnLaterData(groupSets.Kind(), "crew")
		pass(timeout)
		require.Contains(t, f.takeHistory(), "+v0")
	}, withGroupSets)
}

func TestASuspensionAfterARestoreIsNoOrderToGoBack(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.writerHost("a")
		f.submit("j", keeping(agent.Move, 0))
		restore := f.backupForData()
		require.NoError(t, f.edit(func(s *jobSpec) { s.Seconds = 1 }))
		f.takeHistory()

		restore()
		pass(2 * timeout)
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Suspended = true }))
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Suspended = false }))
		pass(timeout)
		f.expect()
		f.requireRemedy("data continue")
	})
}

func TestASpecInTheBackupMayRunOnEarlierData(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.writerHost("a")
		f.submit("j", keeping(agent.Move, 0))
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Suspended = true }))
		require.NoError(t, f.edit(func(s *jobSpec) { s.Seconds = 1 }))
		f.takeHistory()

		f.backupForData()()
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Suspended = false }))
		pass(2 * timeout)
		f.expect("prepare v1", "+v1")
	})
}

func TestARestoreKeepsTheAdditionalMembersOfALaterTemplate(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.versionHost("a")
		f.changeCrew(func(s *agent.SetSpec[jobSpec]) { orderedWithData(s); s.Replicas = new(int32(1)) })
		restore := f.backupForData()
		f.changeCrew(toVersion(1))
		f.scaleCrew(2)
		f.takeHistory()

		restore()
		pass(5 * timeout)
		f.expect()
		f.continueOnLaterData(groupSets.Kind(), "crew")
		pass(3 * timeout)
		require.ElementsMatch(t, []string{"-v1", "-v1", "+v0"}, f.takeHistory())
	}, withGroupSets)
}
