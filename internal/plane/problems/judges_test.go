package problems

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/evidence"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

var now = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

func ago(d time.Duration) *metav1.Time { return &metav1.Time{Time: now.Add(-d)} }

// verdict returns the causes, each with its patience if it has any.
func verdict(findings []finding) (text string) {
	for _, f := range findings {
		if f.patience == never {
			continue
		}
		if text += f.Cause; f.patience == postponed {
			text += " remains"
		} else if f.patience > 0 {
			text += " after " + f.patience.String()
		}
	}
	return text
}

func TestSets(t *testing.T) {
	slept := &agent.ExtendedStatus{LastStop: &agent.Stop{Reason: unitstate.ReasonAsleep}}
	for name, c := range map[string]struct {
		unit agent.UnitStatus
		want string
	}{
		"replaced": {unit: agent.UnitStatus{Phase: agent.Bound}, want: "SetUnavailable after 40s"},
		"lost":     {unit: agent.UnitStatus{Phase: agent.Running, AgentLost: true}, want: "SetUnavailable"},
		"crashed":  {unit: agent.UnitStatus{Phase: agent.Bound, Reason: unitstate.ReasonError}, want: "SetUnavailable"},
		"no place": {unit: agent.UnitStatus{Reason: unitstatus.ReasonUnschedulable}, want: "SetUnavailable"},
		"waking":   {unit: agent.UnitStatus{Phase: agent.Running, QueuedAt: ago(time.Second), Keelson: slept}},
		"slow to wake": {
			unit: agent.UnitStatus{Phase: agent.Running, QueuedAt: ago(61 * time.Second), Keelson: slept}, want: "SetUnavailable",
		},
		"stand-in": {unit: agent.UnitStatus{Phase: agent.Bound, Reason: unitstate.ReasonStandIn}},
		"lost stand-in": {
			unit: agent.UnitStatus{Phase: agent.Bound, Reason: unitstate.ReasonStandIn, AgentLost: true}, want: "SetUnavailable",
		},
		"falling asleep": {unit: agent.UnitStatus{Phase: agent.Running, Reason: unitstate.ReasonStoppingToSleep}},
	} {
		set := &anySet{}
		set.Status.DesiredReplicas, set.Status.StableRevision = 1, 1
		units := func() []*agent.UnitStatus { return []*agent.UnitStatus{&c.unit} }
		require.Equal(t, c.want, verdict(judgeSet(cluster, set, units, now)), name)
	}
}

func TestWhichWaitsAreProblems(t *testing.T) {
	for reason, isProblem := range map[string]bool{
		agentapi.RollingOut: false, agentapi.Scaling: false, agentapi.Paused: false, agentapi.WaitingForBusy: false,
		agentapi.WaitingForDrain: false, agentapi.WaitingForAgents: true, agentapi.WaitingForData: true, "": true,
	} {
		set := &anySet{}
		set.Status.Conditions = []metav1.Condition{{Type: agentapi.Ready, Status: metav1.ConditionFalse, Reason: reason}}
		require.Equal(t, isProblem, len(judgeSet(cluster, set, nil, now)) > 0, "a set with %q", reason)

		owner := []condition{{Type: agentapi.Ready, Status: "False", Reason: reason}}
		require.Equal(t, isProblem, len(judgeConditions(cluster, owner)) > 0, "an owner with %q", reason)
	}
}

func TestOnlyAMachineMakesATenantsSetAFailure(t *testing.T) {
	noPlace := agent.UnitStatus{Phase: agent.Waiting, Reason: unitstatus.ReasonUnschedulable}
	displaced := agent.UnitStatus{Phase: agent.Waiting, Reason: unitstatus.ReasonUnschedulable, Starts: 1}
	stranded := agent.UnitStatus{Phase: agent.Waiting, Keelson: &agent.ExtendedStatus{Data: &agent.DataStatus{Reason: agentapi.MachineLost}}}
	for name, c := range map[string]struct {
		unit agent.UnitStatus
		want adminapi.Severity
	}{
		"crashed":             {unit: agent.UnitStatus{Phase: agent.Bound, Reason: unitstate.ReasonError}, want: adminapi.Warning},
		"lost":                {unit: agent.UnitStatus{Phase: agent.Running, AgentLost: true}, want: adminapi.Failure},
		"stranded":            {unit: stranded, want: adminapi.Failure},
		"it has run before":   {unit: displaced, want: adminapi.Failure},
		"it has never fitted": {unit: noPlace, want: adminapi.Warning},
	} {
		require.Equal(t, c.want, blame(found(SetUnavailable, cluster, ""), []*agent.UnitStatus{&c.unit}).Severity, name)
	}
}

func TestASetThatHasGoneBackIsNotCalledUnready(t *testing.T) {
	set := &anySet{}
	set.Status.Conditions = []metav1.Condition{
		{Type: agentapi.Available, Status: metav1.ConditionTrue},
		{Type: agentapi.Ready, Status: metav1.ConditionFalse, Reason: agentapi.Worse},
	}
	require.Equal(t, "it is available, but its rollout was stopped: Worse", judgeSet(cluster, set, nil, now)[0].Message)
	set.Status.Conditions[0].Status = metav1.ConditionFalse
	require.Equal(t, "it is not ready: Worse", judgeSet(cluster, set, nil, now)[0].Message)

	require.Contains(t, judgeRequests(cluster, SetRequests{Trouble: evidence.Trouble{Failing: true}})[0].Remedy, "undo")
	require.NotContains(t, judgeRequests(cluster, SetRequests{Trouble: evidence.Trouble{Failing: true, Stopped: true}})[0].Remedy, "undo")
	owned := judgeRequests(cluster, SetRequests{Trouble: evidence.Trouble{Failing: true}, Owner: "App shop"})[0].Remedy
	require.Contains(t, owned, "correct the template through App shop")
	require.NotContains(t, owned, "undo")
}

func TestANewSetIsDownOnlyAfterItsDeadline(t *testing.T) {
	set := &anySet{}
	set.Status.DesiredReplicas = 1
	require.False(t, servesNothing(set))
	set.Status.Conditions = []metav1.Condition{{Type: agentapi.Stalled, Status: metav1.ConditionTrue}}
	require.True(t, servesNothing(set))
}

func TestCrashLoops(t *testing.T) {
	judge := func(restart agent.RestartPolicy, between, running time.Duration) string {
		s := &agent.UnitStatus{Phase: agent.Running, StartedAt: ago(running), Policy: agent.Policy{Restart: restart}}
		s.Keelson = &agent.ExtendedStatus{
			LastStop:       &agent.Stop{Reason: unitstate.ReasonError, At: *ago(running)},
			EarlierFailure: &agent.Stop{At: *ago(running + between)},
		}
		return verdict(judgeUnit(cluster, s, now))
	}
	require.Equal(t, CrashLoop, judge(agent.Always, loopInterval, healthyRun-time.Second))
	require.Empty(t, judge(agent.Always, loopInterval+time.Second, 0))
	require.Equal(t, "CrashLoop remains", judge(agent.Always, time.Second, healthyRun))
	require.Equal(t, "CrashLoop remains", judge(agent.Always, time.Second, loopInterval))
	require.Empty(t, judge(agent.Always, time.Second, loopInterval+time.Second))
	require.Empty(t, judge("", time.Second, 0), "a job's retries are bounded")
}

func TestAUnitThatKeepsExitingIsInALoop(t *testing.T) {
	judge := func(restart agent.RestartPolicy, running time.Duration) string {
		s := &agent.UnitStatus{Phase: agent.Running, StartedAt: ago(running), Policy: agent.Policy{Restart: restart}}
		s.Keelson = &agent.ExtendedStatus{LastStop: &agent.Stop{Reason: unitstate.ReasonCompleted, At: *ago(running)}}
		return verdict(judgeUnit(cluster, s, now))
	}
	require.Equal(t, "CrashLoop after 45s", judge(agent.Always, shortRun-time.Second))
	require.Equal(t, "CrashLoop remains", judge(agent.Always, shortRun))
	require.Empty(t, judge(agent.Always, loopInterval+time.Second))
	require.Empty(t, judge(agent.OnFailure, 0))
}

func TestPods(t *testing.T) {
	waiting := func(reason string) corev1.ContainerState {
		return corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: reason}}
	}
	running := func(d time.Duration) corev1.ContainerState {
		return corev1.ContainerState{Running: &corev1.ContainerStateRunning{StartedAt: *ago(d)}}
	}
	for _, c := range []struct {
		state    corev1.ContainerState
		restarts int32
		want     string
	}{
		{state: waiting("ContainerCreating")},
		{state: waiting("ImagePullBackOff"), want: "StartFailing after 20s"},
		{state: waiting("CrashLoopBackOff"), restarts: 1},
		{state: waiting("CrashLoopBackOff"), restarts: 2, want: CrashLoop},
		{state: running(time.Second), restarts: 2, want: CrashLoop},
		{state: running(healthyRun), restarts: 2, want: "CrashLoop remains"},
		{state: running(loopInterval + time.Second), restarts: 2},
	} {
		status := corev1.ContainerStatus{State: c.state, RestartCount: c.restarts}
		status.LastTerminationState.Terminated = &corev1.ContainerStateTerminated{ExitCode: 1}
		pod := &corev1.Pod{Status: corev1.PodStatus{ContainerStatuses: []corev1.ContainerStatus{status}}}
		require.Equal(t, c.want, verdict(judgePod(cluster, pod, now)), "%+v", c)
	}
}

func TestAnErrorOfTheSchedulerIsAProblemOfAnyPod(t *testing.T) {
	failed := corev1.PodCondition{Type: corev1.PodScheduled, Status: corev1.ConditionFalse, Reason: corev1.PodReasonSchedulerError}
	pod := &corev1.Pod{Status: corev1.PodStatus{Conditions: []corev1.PodCondition{failed}}}
	require.Equal(t, "SchedulingFailing after 30s", verdict(judgePod(cluster, pod, now)))
	pod.Status.Conditions[0].Reason = corev1.PodReasonUnschedulable
	require.Empty(t, judgePod(cluster, pod, now))
}

func TestConditions(t *testing.T) {
	unready := condition{Type: "Ready", Status: "False"}
	for _, c := range []struct {
		conditions []condition
		isBad      bool
	}{
		{conditions: []condition{unready}, isBad: true},
		{conditions: []condition{{Type: "Ready", Status: "True"}, {Type: "Degraded", Status: "True"}}, isBad: true},
		{conditions: []condition{{Type: "Progressing", Status: "False", Reason: "ProgressDeadlineExceeded"}}, isBad: true},
		{conditions: []condition{unready, {Type: "Reconciling", Status: "True"}}},
		{conditions: []condition{unready, {Type: "Failed", Status: "True"}}},
		{conditions: []condition{{Type: "Ready", Status: "False", Reason: "Asleep"}}},
		{conditions: []condition{{Type: "Degraded", Status: "False"}}},
		{conditions: []condition{unready, {Type: "Progressing", Status: "True", Reason: "ReplicaSetUpdated"}}},
		{conditions: []condition{unready, {Type: "Progressing", Status: "True", Reason: "NewReplicaSetAvailable"}}, isBad: true},
		{conditions: []condition{
			{Type: "Degraded", Status: "True", ObservedGeneration: 1}, {Type: "Ready", Status: "True", ObservedGeneration: 2},
		}},
		{conditions: []condition{unready, {Type: "Synced", Status: "True", ObservedGeneration: 2}}, isBad: true},
	} {
		require.Equal(t, c.isBad, len(judgeConditions(cluster, c.conditions)) > 0, "%+v", c)
	}
	require.Equal(t, "ObjectUnhealthy after 5m0s", verdict(judgeConditions(cluster, []condition{{Type: "Ready", Status: "Unknown"}})))
	typed := &appsv1.Deployment{}
	typed.Status.Conditions = []appsv1.DeploymentCondition{{Type: "Ready", Status: "False"}}
	status := map[string]any{"conditions": []any{map[string]any{"type": "Ready", "status": "False"}}}
	require.Equal(t, []condition{unready}, conditionsOf(typed))
	require.Equal(t, []condition{unready}, conditionsOf(&unstructured.Unstructured{Object: map[string]any{"status": status}}))
	require.True(t, MayHaveConditions(kind.Deployment.Kind()))
	require.False(t, MayHaveConditions(hosts.Kind()))
}

func TestAMachineThatJoinsOrIsEphemeralHasTime(t *testing.T) {
	judge := func(age time.Duration, labels, annotations map[string]string) finding {
		h := &host{ObjectMeta: metav1.ObjectMeta{Name: "a", CreationTimestamp: *ago(age), Labels: labels, Annotations: annotations}}
		return judgeMachine(hosts.Kind(), h, func() []string { return []string{"tasks default/db on a"} }, now)[0]
	}
	offline := map[string]string{agentapi.OfflineSinceAnnotation: "2029-12-31T23:30:00Z"}
	require.Equal(t, settleTime, judge(time.Second, nil, nil).patience)
	require.Equal(t, settleTime, judge(time.Hour, map[string]string{agentapi.EphemeralLabel: "true"}, offline).patience)
	lost := judge(time.Second, nil, offline)
	require.Zero(t, lost.patience)
	require.Equal(t, "hosts that are not ready: a (since 2029-12-31T23:30:00Z)", lost.Heading+": "+lost.Entry)
	require.Contains(t, lost.Remedy, "; no other machine gets the lasting data of tasks default/db on a")
	require.NotContains(t, WithoutDataOwners(lost.Problem).Remedy, "default/db")
}

func TestOnlyStrandedDataIsToBeGivenUp(t *testing.T) {
	record := &agentapi.DataRecord{Copies: []agentapi.DataCopy{{Generation: 1, Agent: "a"}}}
	o := &dataOwnership{record: record, holders: agentapi.DataHolders{HasUnit: true}}
	o.status.Unavailable = "it was restored"
	require.NotContains(t, judgeData(o)[0].Remedy, "give-up")
	o.status.Reason = agentapi.MachineLost
	require.Contains(t, judgeData(o)[0].Remedy, "give-up")
}

func TestTheDirectoryThatAnIdleUnitLeavesIsNoProblem(t *testing.T) {
	record := &agentapi.DataRecord{Idle: true, Copies: []agentapi.DataCopy{{Generation: 1, Agent: "a"}, {Generation: 2, Agent: "b"}}}
	o := &dataOwnership{record: record, holders: agentapi.DataHolders{HasUnit: true}}
	require.Empty(t, judgeData(o))
	record.Idle = false
	require.Equal(t, DataUnowned, verdict(judgeData(o)))
}

func TestTheDirectoryOfAMachineThatHasReturnedMayHaveLaterWrites(t *testing.T) {
	copies := []agentapi.DataCopy{{Generation: 1, Agent: "a", Stray: true}, {Generation: 2, Agent: "b"}}
	o := &dataOwnership{record: &agentapi.DataRecord{GivenUp: 1, Copies: copies}, holders: agentapi.DataHolders{HasUnit: true}}
	f := judgeData(o)[0]
	require.Contains(t, f.Entry, "may have writes")
	require.Contains(t, f.Remedy, "data export")
}

func TestTheErrorAboutASecretIsNotShown(t *testing.T) {
	trouble := controller.Trouble{Controller: "c", Kind: kind.Secret.Kind(), Key: controller.Key{Name: "s"}, Err: ErrNotKept}
	f := judgeTroubles([]controller.Trouble{trouble}, "")[0]
	require.NotContains(t, f.Message+f.Entry, ErrNotKept.Error())
}

func TestBackupsAreOverdueAfterTwoIntervals(t *testing.T) {
	report := func(age time.Duration) Report {
		return Report{Backups: &adminapi.Backups{Every: metav1.Duration{Duration: time.Hour}, Last: now.Add(-age)}}
	}
	require.Equal(t, BackupFailing, verdict(judgeBackups([]Report{report(2*time.Hour + time.Second), {}}, now)))
	require.Empty(t, judgeBackups([]Report{report(3 * time.Hour), report(2 * time.Hour)}, now))
}

func TestInformersHaveTimeToRecoverFromAnOutage(t *testing.T) {
	failing := controller.Trouble{Kind: hosts.Kind(), Since: now.Add(-time.Hour), Err: errors.New("no quorum")}
	findings := judgeTroubles([]controller.Trouble{failing}, "a")
	require.Equal(t, "InformerFailing after 8s", verdict(findings))
	require.Zero(t, findings[0].Since, "its patience would be over")

	hung := judgeTroubles([]controller.Trouble{{Controller: "apps", Hung: true}}, "member-1")
	require.Contains(t, hung[0].Remedy, "restart the member that runs the controllers, member-1;")
}
