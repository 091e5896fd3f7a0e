package problems

import (
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

const (
	// healthyRun is the age of a run from which no crash loop begins. A set counts a unit as ready again after the same time.
	healthyRun = time.Minute

	// loopInterval is the longest time between two failures of a crash loop. It exceeds the longest back-off of a restart. A loop that
	// has begun ends only after this time, or the problem would end and begin again with each run of a few minutes.
	loopInterval = 10 * time.Minute

	// A unit that always restarts is in a loop too if its runs keep exiting without an error before shortRun. A finding that lasts for
	// exitPatience spans more than one such run.
	shortRun     = 30 * time.Second
	exitPatience = 45 * time.Second

	// startPatience is longer than the first retries of a start, and than a brief outage of a registry or a mount.
	startPatience = 20 * time.Second
)

// judgeUnit ignores units that have ended: a failed job is a result, and a set reports the units that it keeps replacing.
func judgeUnit(object adminapi.ProblemObject, s *agent.UnitStatus, now time.Time) []finding {
	if unitstatus.Stranded(s) && s.Data().Reason == agentapi.DataUndecided {
		return []finding{undecidedData(object, s.Data())}
	}
	if s.AgentLost || !unitstatus.Is(s, unitstate.Active) {
		return nil
	}
	if unitstatus.Is(s, unitstate.HeldBack) {
		held := found(StartHeld, object, "the restore keeps it from starting: "+s.Message)
		return []finding{held.listed("units that the restore keeps from starting", fmt.Sprintf("%s (%s)", describe(object), s.Message))}
	}
	if s.Phase == agent.Running && s.Reason == unitstate.ReasonSpecHeld {
		held := found(RunHeld, object, "it keeps running with a spec that the backup lacks: "+s.Message)
		return []finding{held.listed("runs that the restored backup lacks", fmt.Sprintf("%s (%s)", describe(object), s.Message))}
	}
	if why := whyNotStarting(s); why != "" {
		return []finding{startFailing(object, why)}
	}
	return judgeRestarts(object, s, now)
}

// judgeRestarts finds a crash loop.
func judgeRestarts(object adminapi.ProblemObject, s *agent.UnitStatus, now time.Time) []finding {
	var f finding
	var longRun time.Duration
	switch {
	case s.Phase == agent.Running && s.LastStop() != nil && isStartFailure(s.LastStop().Reason): // it has not crashed, and has now started
		return nil
	case restartsAfterExit(s):
		f, longRun = crashLoop(object, "it exits without an error, although it is meant to keep running").after(exitPatience), shortRun
	case s.Policy.Restart != "" && unitstatus.FailsRepeatedly(s) && s.LastStop().At.Sub(s.Keelson.EarlierFailure.At.Time) <= loopInterval:
		f, longRun = crashLoop(object, unitstatus.DescribeStop(s.LastStop())), healthyRun
	default:
		return nil
	}

	if s.Phase != agent.Running || s.StartedAt == nil || now.Sub(s.StartedAt.Time) < longRun {
		return []finding{f}
	}
	return recovering(f, s.LastStop().At.Time, now)
}

// recovering keeps a crash loop that has begun for as long as a further failure would continue it, if that interval counts from since.
func recovering(loop finding, since, now time.Time) []finding {
	if now.Sub(since) > loopInterval {
		return nil
	}
	loop.Remedy += "; it is running now, and the warning ends after ten minutes without a failure"
	loop.progress = "recovering" // the next exit gets the whole patience
	return []finding{loop.after(postponed)}
}

// restartsAfterExit reports whether a unit's last run has returned by itself, and it is to run again on the same agent.
func restartsAfterExit(s *agent.UnitStatus) bool {
	stop := s.LastStop()
	hasExited := stop != nil && stop.Reason == unitstate.ReasonCompleted && stop.Agent == s.Agent
	return hasExited && s.Policy.Restart == agent.Always
}

// whyNotStarting returns the error that keeps a bound unit, or its latest spec, from starting, or "".
func whyNotStarting(s *agent.UnitStatus) string {
	stop := s.LastStop()
	switch {
	case isStartFailure(s.Reason):
		return fmt.Sprintf("%s on %s: %s", s.Reason, s.Agent, s.Message)
	case stop == nil || !isStartFailure(stop.Reason) || stop.Agent != s.Agent:
		return ""
	case s.Phase == agent.Bound && !unitstatus.Extended(s).Prepared: // its agent is trying again
		return fmt.Sprintf("%s on %s: %s", stop.Reason, s.Agent, stop.Message)
	}
	return ""
}

func isStartFailure(reason string) bool {
	return reason == unitstate.ReasonPrepareFailed || reason == unitstate.ReasonStartError || reason == unitstate.ReasonNoFreePort
}

func judgePod(object adminapi.ProblemObject, pod *corev1.Pod, now time.Time) []finding {
	if pod.DeletionTimestamp != nil || pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed {
		return nil
	}
	var recent []finding // another container may have a problem now
	for _, statuses := range [][]corev1.ContainerStatus{pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses} {
		for i := range statuses {
			c := &statuses[i]
			if w := c.State.Waiting; w != nil && preventsStart(w.Reason) {
				return []finding{startFailing(object, fmt.Sprintf("container %s: %s: %s", c.Name, w.Reason, w.Message))}
			}
			last := repeatedFailure(c)
			if last == nil {
				continue
			}
			loop := crashLoop(object, fmt.Sprintf("container %s: %s with exit code %d", c.Name, last.Reason, last.ExitCode))
			if c.State.Running == nil || now.Sub(c.State.Running.StartedAt.Time) < healthyRun {
				return []finding{loop}
			}
			recent = append(recent, recovering(loop, c.State.Running.StartedAt.Time, now)...)
		}
	}
	return append(recent, judgeScheduling(object, pod)...)
}

// preventsStart reports whether a container waits because of an error, other than that of its last run.
func preventsStart(reason string) bool {
	return reason != "" && reason != "ContainerCreating" && reason != "PodInitializing" && reason != "CrashLoopBackOff"
}

// repeatedFailure returns the last run of a container that is or was in a crash loop, or nil.
func repeatedFailure(c *corev1.ContainerStatus) *corev1.ContainerStateTerminated {
	last := c.LastTerminationState.Terminated
	if last == nil || c.RestartCount < 2 || last.FinishedAt.Sub(last.StartedAt.Time) > loopInterval {
		return nil
	}
	hasCompleted := c.State.Terminated != nil && c.State.Terminated.ExitCode == 0
	exitedCleanly := last.ExitCode == 0 && c.State.Waiting == nil
	if hasCompleted || exitedCleanly {
		return nil
	}
	return last
}

func crashLoop(object adminapi.ProblemObject, lastFailure string) finding {
	f := found(CrashLoop, object, "it keeps failing; the last failure: "+lastFailure)
	return f.listed("units in a crash loop", fmt.Sprintf("%s (%s)", describe(object), lastFailure))
}

func startFailing(object adminapi.ProblemObject, why string) finding {
	f := found(StartFailing, object, "it cannot start: "+why).after(startPatience)
	return f.listed("units that cannot start", fmt.Sprintf("%s (%s)", describe(object), why))
}
