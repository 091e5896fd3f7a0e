package releases_test

import (
	"fmt"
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

// mixedShards is how many clusters share the cases. A cluster mostly waits, so pass this number to -parallel.
const mixedShards = 4

// mixedCases run while an old member leads, while a new one leads, and when all members are new. There is always an agent named "old" and
// one named "new".
//
// A feature adds a case here. The fields of agent.Needs and agent.SetSpec need no change to the application.
var mixedCases = []struct {
	name string
	run  func(*mixedCluster)
}{
	{"units", unitsRunOnEachAgent},
	{"rollout", setsRollOut},
	{"old_client", oldClientLosesNothing},
	{"last_stop", lastStopSurvivesOldWriters},
	{"log_options", logOptionsAreNeverIgnored},
	{"saved_logs", savedLogsCrossReleases},
	{"limited_token", tokenLimitsAreNeverIgnored},
	{"timeouts", timeoutsAreNeverIgnored},
	{"retries", retriesAreNeverIgnored},
	{"devices", devicesAreNeverIgnored},
	{"ports", portsAreNeverIgnored},
	{"private_ports", privatePortsAreNeverPublished},
	{"tokens", tokensAreNeverIgnored},
	{"sleep", sleepIsNeverIgnored},
	{"gateway", gatewaysReachSets},
	{"drain_period", drainPeriodIsNeverIgnored},
	{"arrays", arraysAreNeverIgnored},
	{"ordered", orderedSetsAreNeverIgnored},
	{"claims", claimsAreNeverIgnored},
	{"spare", spareUnitsAreNeverIgnored},
	{"peers", peersAreNeverIgnored},
	{"spread", spreadingIsNeverIgnored},
	{"whole_gang", wholeGangsAreNeverIgnored},
	{"data", dataIsNeverIgnored},
	{"data_rollback", dataOutlastsARollback},
	{"per_agent_data", perAgentDataLasts},
	{"cordon", cordonsAreNeverIgnored},
	{"restart", restartsAreNeverIgnored},
	{"set_restart", setsRestartInPlace},
	{"clone", aCloneExits},
	{"agent_upgrade", agentIsUpgradedAndRolledBack},
	{"adoption", containersAreAdopted},
	{"min_awake", minAwakeIsNeverIgnored},
	{"created_asleep", gatewaysWakeUnitsThatNeverStarted},
	{"gateway_join", gatewaysJoin},
	{"verdict", rolloutsAreNoLessSafe},
	{"data_archive", dataIsExported},
	{"data_move", dataMoves},
	{"added_replicas", addedReplicasRun},
}

// TestMixedVersions runs members, agents and clients of the latest release together with those of the checkout.
func TestMixedVersions(t *testing.T) {
	testenv.Long(t)
	release := latestRelease(t)
	testenv.Need(t, "a git checkout with commit "+release+" (git fetch --unshallow)",
		"git", "-C", checkout, "cat-file", "-e", release+"^{commit}")
	bin := buildApps(t, release)
	for shard := range mixedShards {
		t.Run(fmt.Sprint(shard), func(t *testing.T) {
			t.Parallel()
			upgradeInStages(startMixedCluster(t, bin), shard)
		})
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
			c.runCase(stage+"/"+each.name, each.run)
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
	c.runCase("member_rollback", setsRollOut)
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
		if want.Keelson != nil { // only old members write this field
			want.Keelson = new(*want.Keelson)
			want.Keelson.Required = unitstatus.Extended(&after.Status.UnitStatus).Required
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
		require.Equal(c.t, before.Spec, after.Spec, "through %s", m.name)
		require.Equal(c.t, before.Status, after.Status, "through %s", m.name)
		c.requireOnlyNoted(before.ObjectMeta, after.ObjectMeta, m.name)
	}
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
