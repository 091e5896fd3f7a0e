package releases_test

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/tests/releases/testdata/app/api"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// mixedReleases each form a cluster with the checkout. The oldest is first.
var mixedReleases = []string{"81e41234", "2ca0ad0b", "3444bd18", "8f0d9d3b"}

var allReleases = flag.Bool("all-releases", false, "in TestMixedVersions, use each of mixedReleases instead of the latest")

// mixedShards is how many clusters share the cases of one release. A cluster mostly waits, so pass this number to -parallel.
const mixedShards = 4

// unreleased is the version of the checkout.
const unreleased = "unreleased"

func versionsAfter(release string) []string {
	return slices.Concat(mixedReleases[slices.Index(mixedReleases, release)+1:], []string{unreleased})
}

// mixedCases run while an old member leads, while a new one leads, and when all members are new. There is always an agent named "old" and
// one named "new".
//
// A feature adds a case here. With a release that has the feature, the case shows that it works. With an earlier one, it shows that old
// members, agents and clients never ignore it: see mixedCluster.oldLacksFeature. The fields of agent.Needs and agent.SetSpec need no change
// to the application.
var mixedCases = []struct {
	name  string
	since string // the first of mixedReleases that has the feature, or unreleased
	run   func(*mixedCluster)
}{
	{"units", "81e41234", unitsRunOnEachAgent},
	{"rollout", "81e41234", setsRollOut},
	{"old_client", "81e41234", oldClientLosesNothing},
	{"last_stop", "2ca0ad0b", lastStopSurvivesOldWriters},
	{"log_options", "3444bd18", logOptionsAreNeverIgnored},
	{"saved_logs", "2ca0ad0b", savedLogsCrossReleases},
	{"limited_token", "2ca0ad0b", tokenLimitsAreNeverIgnored},
	{"timeouts", "2ca0ad0b", timeoutsAreNeverIgnored},
	{"retries", "2ca0ad0b", retriesAreNeverIgnored},
	{"devices", "2ca0ad0b", devicesAreNeverIgnored},
	{"ports", "2ca0ad0b", portsAreNeverIgnored},
	{"private_ports", "3444bd18", privatePortsAreNeverPublished},
	{"tokens", "3444bd18", tokensAreNeverIgnored},
	{"sleep", "2ca0ad0b", sleepIsNeverIgnored},
	{"gateway", "2ca0ad0b", gatewaysReachSets},
	{"drain_period", "3444bd18", drainPeriodIsNeverIgnored},
	{"arrays", "2ca0ad0b", arraysAreNeverIgnored},
	{"ordered", "2ca0ad0b", orderedSetsAreNeverIgnored},
	{"claims", "2ca0ad0b", claimsAreNeverIgnored},
	{"spare", "2ca0ad0b", spareUnitsAreNeverIgnored},
	{"peers", "2ca0ad0b", peersAreNeverIgnored},
	{"spread", "2ca0ad0b", spreadingIsNeverIgnored},
	{"whole_gang", "2ca0ad0b", wholeGangsAreNeverIgnored},
	{"data", "2ca0ad0b", dataIsNeverIgnored},
	{"data_rollback", "2ca0ad0b", dataOutlastsARollback},
	{"per_agent_data", "3444bd18", perAgentDataLasts},
	{"cordon", "3444bd18", cordonsAreNeverIgnored},
	{"restart", "3444bd18", restartsAreNeverIgnored},
	{"set_restart", "8f0d9d3b", setsRestartInPlace},
	{"clone", "2ca0ad0b", aCloneExits},
	{"agent_upgrade", "81e41234", agentIsUpgradedAndRolledBack},
	{"adoption", "2ca0ad0b", containersAreAdopted},
	{"min_awake", "8f0d9d3b", minAwakeIsNeverIgnored},
	{"created_asleep", "2ca0ad0b", gatewaysWakeUnitsThatNeverStarted},
	{"gateway_join", "8f0d9d3b", gatewaysJoinOnlyNewMembers},
	{"verdict", "8f0d9d3b", rolloutsAreNoLessSafe},
	{"data_archive", "8f0d9d3b", dataArchivesStopNothingInVain},
	{"data_move", "8f0d9d3b", dataMovesStopNothingInVain},
	{"added_replicas", unreleased, addedReplicasRun},
}

// TestMixedVersions runs members, agents and clients of a release together with those of the checkout.
func TestMixedVersions(t *testing.T) {
	testenv.Long(t)
	releases := mixedReleases
	if !*allReleases {
		releases = releases[len(releases)-1:]
	}
	for _, release := range releases {
		testenv.Need(t, "a git checkout with commit "+release+" (git fetch --unshallow)",
			"git", "-C", checkout, "cat-file", "-e", release+"^{commit}")
	}
	newApp := buildCheckout(t)
	for _, release := range releases {
		bin := buildRelease(t, release, newApp)
		for shard := range mixedShards {
			t.Run(fmt.Sprint(release, "/", shard), func(t *testing.T) {
				t.Parallel()
				upgradeInStages(startMixedCluster(t, release, bin), shard)
			})
		}
	}
}

func TestMixedReleasesAreCurrent(t *testing.T) {
	released, err := os.ReadFile(filepath.Join(checkout, ".ci/released"))
	require.NoError(t, err)
	commits := strings.Fields(string(released))
	require.Equal(t, commits[len(commits)-len(mixedReleases):], mixedReleases, "want the latest releases of .ci/released")
	for _, each := range mixedCases {
		if each.since != unreleased {
			require.Contains(t, commits, each.since, "the case %s", each.name)
		}
	}
}

func upgradeInStages(c *mixedCluster, shard int) {
	// Nothing that follows may replace the units of this set.
	c.lead(c.member(oldBuild))
	c.createSet("steady", agent.SetSpec[api.TaskSpec]{PerAgent: true}, agent.Needs{Policy: agent.Policy{OnLost: agent.Stay}})
	_, steady := c.awaitSet("steady", 1, "v1")
	runCases := func(stage string, leader *member) {
		for i := shard; i < len(mixedCases); i += mixedShards {
			each := mixedCases[i]
			c.lead(leader) // for each case, because a loaded machine can cause a failover
			c.runCase(stage+"/"+each.name, each.since, each.run)
		}
		_, now := c.awaitSet("steady", 1, "v1")
		require.Equal(c.t, steady, now)
	}

	runCases("old_leader", c.member(oldBuild))
	runCases("new_leader", c.member(newBuild))

	first := c.member(oldBuild)
	for m := first; m != nil; m = c.member(oldBuild) {
		c.restartMember(m, newBuild)
	}
	// A member can go back until a new feature is used.
	c.restartMember(first, oldBuild)
	c.lead(first)
	c.runCase("member_rollback", c.release, setsRollOut)
	c.restartMember(first, newBuild)
	runCases("new_members", first)
}

func unitsRunOnEachAgent(c *mixedCluster) {
	for b := range c.agents {
		name := string(b)
		c.createTask("succeeds-"+name, api.Succeed, agent.Needs{Agent: name})
		c.createTask("fails-"+name, api.Fail, agent.Needs{Agent: name, Policy: agent.Policy{Restart: agent.OnFailure, MaxStarts: 2}})
		c.createTask(name, "", agent.Needs{Agent: name})

		c.awaitTask("succeeds-"+name, agent.Succeeded, b)
		failed := c.awaitTask("fails-"+name, agent.Failed, b)
		require.EqualValues(c.t, 2, failed.Status.Starts)
		require.Contains(c.t, failed.Status.Message, "failed as specified")

		c.awaitTask(name, agent.Running, b)
		c.requireLog("task/"+name, "v1 on "+name+"\n")
		c.eachRoute(func(caller build, through *member) {
			eventually(c.t, func(t *assert.CollectT) {
				out, err := c.try(caller, through, "input", "exec", "task/"+name, "--namespace", c.namespace, "--", "echo", "this")
				require.NoError(t, err)
				require.Equal(t, "echo this on "+name+"\ninput", out, "the %s client through %s", caller, through.name)
			})
		})

		canceled := c.spec("", agent.Needs{Agent: name, Canceled: true})
		eventually(c.t, func(t *assert.CollectT) {
			_, err := client.For(c.client(), api.Tasks).Mutate(c.t.Context(), c.namespace, name, func(task *api.Task) error {
				task.Spec = canceled
				return nil
			})
			require.NoError(t, err)
		})
		c.awaitTask(name, agent.Canceled, b)
	}
}

// setsRollOut has an old client start a rollout, and a new one undo it.
func setsRollOut(c *mixedCluster) {
	replicas := agent.SetSpec[api.TaskSpec]{Replicas: new(int32(api.Slots + 1))}    // more than fit on one agent
	replicas.MinReadySeconds, replicas.MaxSurge = 1, new(intstr.FromString("100%")) // a short proof, on both agents
	c.createSet("web", replicas, agent.Needs{Resources: agent.Resources{"slots": 1}})
	c.awaitSet("web", 1, "v1")

	c.run(oldBuild, c.member(newBuild), "rewrite", "taskset", "web", "--namespace", c.namespace, "--version", "v2")
	c.eachRoute(func(caller build, through *member) {
		c.run(caller, through, "rollout", "status", "taskset/web", "--namespace", c.namespace)
	})
	c.awaitSet("web", 2, "v2")

	await(c, api.TaskSets, "web", func(t require.TestingT, set *api.TaskSet) {
		if set.Spec.Template.Spec.Version != "v1" { // otherwise an earlier attempt has succeeded
			_, err := c.try(newBuild, c.members[0], "", "rollout", "undo", "taskset/web", "--namespace", c.namespace, "--to-revision", "1")
			require.NoError(t, err)
		}
	})
	set, _ := c.awaitSet("web", 3, "v1")
	require.Len(c.t, set.Status.History, 2)
}

func oldClientLosesNothing(c *mixedCluster) {
	c.createTask("task", "", agent.Needs{Agent: string(newBuild), Policy: agent.Policy{OnLost: agent.Stay, GraceSeconds: 8}})
	c.createSet("set", agent.SetSpec[api.TaskSpec]{PerAgent: true, RevisionHistoryLimit: new(int32(4))}, agent.Needs{})
	c.requireTaskSurvivesRewrite(c.awaitTask("task", agent.Running, newBuild))
	set, _ := c.awaitSet("set", 1, "v1")
	c.requireSetSurvivesRewrite(set)
}

// lastStopSurvivesOldWriters has the old agent restart a task and report that it runs, and an old client rewrite it.
func lastStopSurvivesOldWriters(c *mixedCluster) {
	if c.memberLacksFeature() { // which drops the field
		return
	}
	needs := agent.Needs{Agent: string(oldBuild), Policy: agent.Policy{Restart: agent.OnFailure}}
	c.createTask("task", api.Fail, needs)
	await(c, api.Tasks, "task", func(t require.TestingT, task *api.Task) { require.NotNil(t, task.Status.LastStop()) })
	repaired := c.spec("", needs)
	eventually(c.t, func(t *assert.CollectT) {
		_, err := client.For(c.client(), api.Tasks).Mutate(c.t.Context(), c.namespace, "task", func(task *api.Task) error {
			task.Spec = repaired
			return nil
		})
		require.NoError(t, err)
	})
	await(c, api.Tasks, "task", func(t require.TestingT, task *api.Task) {
		require.Equal(t, task.Generation, task.Status.StartedGeneration)
	})
	task := c.awaitTask("task", agent.Running, oldBuild)
	require.NotNil(c.t, task.Status.LastStop())
	require.Equal(c.t, task.Status.Starts-1, task.Status.LastStop().Start)
	c.requireTaskSurvivesRewrite(task)
}

// requireTaskSurvivesRewrite has an old client read and write a task and its status, through each member. The task must be at rest.
func (c *mixedCluster) requireTaskSurvivesRewrite(before *api.Task) {
	for _, m := range c.members {
		c.run(oldBuild, m, "rewrite", "task", before.Name, "--namespace", c.namespace, "--note", m.name)
		after := await(c, api.Tasks, before.Name, func(require.TestingT, *api.Task) {})
		want := before.Status
		want.Note = m.name
		require.Equal(c.t, unitstatus.CauseOf(&want.UnitStatus), unitstatus.CauseOf(&after.Status.UnitStatus), "through %s", m.name)
		if c.member(oldBuild) != nil && want.Keelson != nil { // it drops the stored cause, which then follows from the reason
			want.Keelson = new(*want.Keelson)
			want.Keelson.Cause = unitstatus.Extended(&after.Status.UnitStatus).Cause
			want.Keelson.Required = unitstatus.Extended(&after.Status.UnitStatus).Required // it drops this too
		}
		require.Equal(c.t, before.Spec, after.Spec, "through %s", m.name)
		require.Equal(c.t, want, after.Status, "through %s", m.name)
		c.requireOnlyNoted(before.ObjectMeta, after.ObjectMeta, m.name)
	}
}

// requireSetSurvivesRewrite does the same for a set.
func (c *mixedCluster) requireSetSurvivesRewrite(before *api.TaskSet) {
	for _, m := range c.members {
		c.run(oldBuild, m, "rewrite", "taskset", before.Name, "--namespace", c.namespace, "--note", m.name)
		after := await(c, api.TaskSets, before.Name, func(require.TestingT, *api.TaskSet) {})
		want, got := before.Status, after.Status
		if c.member(oldBuild) != nil { // it drops them, as agent.Revision documents
			want.History, got.History = withoutResults(want.History), withoutResults(got.History)
		}
		require.Equal(c.t, before.Spec, after.Spec, "through %s", m.name)
		require.Equal(c.t, want, got, "through %s", m.name)
		c.requireOnlyNoted(before.ObjectMeta, after.ObjectMeta, m.name)
	}
}

func withoutResults[Spec any](history []agent.Revision[Spec]) []agent.Revision[Spec] {
	history = slices.Clone(history)
	for i := range history {
		r := &history[i]
		r.StartedAt, r.Result, r.Message, r.LastFailure, r.LastFailureAt = nil, "", "", "", nil
	}
	return history
}

func (c *mixedCluster) requireOnlyNoted(want, got metav1.ObjectMeta, note string) {
	want.Labels = labels.Merge(want.Labels, labels.Set{"note": note})
	want.ResourceVersion, want.ManagedFields = got.ResourceVersion, got.ManagedFields
	require.Equal(c.t, want, got)
}

// agentIsUpgradedAndRolledBack restarts the old agent without a token, so each build must accept what the other has left in the DataDir.
func agentIsUpgradedAndRolledBack(c *mixedCluster) {
	machine, name := c.agents[oldBuild], string(oldBuild)
	c.createTask("stays", "", agent.Needs{Agent: name, Policy: agent.Policy{OnLost: agent.Stay}})
	fence := c.awaitTask("stays", agent.Running, oldBuild).Status.Fence
	log := "v1 on old\n"
	for _, next := range []build{newBuild, oldBuild} {
		previous := machine.build
		job := "job-" + string(previous)
		c.createTask(job, api.Succeed, agent.Needs{Agent: name})
		c.awaitTask(job, agent.Succeeded, previous)

		machine.stop(c.t)
		c.requireLog("task/"+job, fmt.Sprintf("v1 on %s\n", previous)) // as saved by the control plane
		machine.start(c.t, next)

		require.Equal(c.t, fence, c.awaitTask("stays", agent.Running, next).Status.Fence, "the unit keeps its binding")
		log += fmt.Sprintf("v1 on %s\n", next)
		c.requireLog("task/stays", log)
		require.EqualValues(c.t, 1, c.awaitTask(job, agent.Succeeded, previous).Status.Starts)
	}
}
