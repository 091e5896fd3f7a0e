package unitset

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// The back-off before an ended unit is replaced doubles with each failure in a row.
const (
	maxBackoff    = 5 * time.Minute
	healthyRun    = time.Minute      // a unit that has run for this long ends a series of failures
	failureMemory = 10 * time.Minute // and so does this much time without one
)

// How much a set keeps of the units that it has replaced.
const (
	keptFailures = 3
	keptExpiring = 100 // further ones if the kind has ExpireAfter, or the size of the set if that is more

	maxFailureBytes = 256 // of a unit's message, in the conditions and events of its set
)

// collectEnded finds the ended units that are in their back-off, and removes the others as far as the set does not keep them.
func (a *actions) collectEnded() {
	a.ended = filter(a.members, inClass(ended))
	slices.SortStableFunc(a.ended, func(x, y *member) int { return y.endedAt().Compare(x.endedAt()) })

	failures, expiring := keptFailures, max(keptExpiring, a.status.DesiredReplicas)
	if a.atCountQuota { // ended units count against it, and would keep their replacements out
		failures, expiring = 0, 0
	}

	for _, m := range a.ended {
		switch left := m.untilReplaced(a.now); {
		case left > 0:
			a.backingOff = append(a.backingOff, m)
			a.wake(left)
		case m.ownsData: // it goes only by an order, which an early expiry is not
		case m.casualty(): // it would be found again after a pause has ended its record
			a.retire(m)
		case m.failed() && failures > 0:
			failures--
		case a.unitsExpire && expiring > 0:
			expiring--
		default:
			a.retire(m)
		}
	}
}

// retire deletes an ended unit now, after it has been archived if its kind requires that.
func (a *actions) retire(m *member) {
	if a.unitsExpire {
		a.expiries = append(a.expiries, m)
	} else {
		a.remove(m, forEnd)
	}
}

// stillRetired returns the next plan's snapshot.retired. Outside an ordered set, only the latest of each template and agent matters.
func (a *actions) stillRetired() []*member {
	if a.set.Spec.Ordered {
		return a.retiredMembers()
	}
	all := a.retired
	if a.atCountQuota {
		all = slices.Concat(a.ended, all)
	}
	seen := map[[2]string]bool{}
	return filter(all, func(m *member) bool {
		key := [2]string{m.hash, m.agent}
		if seen[key] || m.untilReplaced(a.now) > 0 || remaining(m.status.EndedAt, failureMemory, a.now) == 0 {
			return false
		}
		seen[key] = true
		return true
	})
}

// atCountQuota reports whether a set's writes fail, and a ResourceQuota allows no further unit in its namespace.
func (r *reconciler) atCountQuota(ctx context.Context, set *set) bool {
	return meta.FindStatusCondition(set.Status.Conditions, agentapi.ReplicaFailure) != nil &&
		slices.ContainsFunc(r.countQuotas(ctx, set.Namespace), func(q countQuota) bool { return q.used >= q.limit })
}

// countQuota is a ResourceQuota's usage and limit for the number of units.
type countQuota struct{ used, limit int64 }

func (r *reconciler) countQuotas(ctx context.Context, namespace string) (quotas []countQuota) {
	if namespace == "" {
		return nil
	}
	// The control plane may not serve quotas. After any other error, the next plan asks again.
	page, _ := client.For(r.client, kind.ResourceQuota).List(ctx, client.InNamespace(namespace), client.Cached())
	name := corev1.ResourceName("count/" + r.cfg.Units.GroupResource().String())
	for _, q := range page.Items {
		if limit, limited := q.Status.Hard[name]; limited {
			used := q.Status.Used[name]
			quotas = append(quotas, countQuota{used.Value(), limit.Value()})
		}
	}
	return quotas
}

func (m *member) endedAt() time.Time {
	if m.status.EndedAt == nil {
		return time.Time{}
	}
	return m.status.EndedAt.Time
}

func (m *member) endedEarly() bool {
	return m.status.StartedAt == nil || m.endedAt().Sub(m.status.StartedAt.Time) < healthyRun
}

// failed also holds for a unit that has succeeded early without doing any work, like a program that prints its usage.
func (m *member) failed() bool {
	if agentapi.InArray(m.unit.GetAnnotations()) {
		return m.is(unitstate.Failed)
	}
	return m.is(unitstate.Failed) || (m.is(unitstate.Succeeded) && m.endedEarly() && !m.busy && !m.wasBusy)
}

// crashed reports whether a unit waits after a failure: for its agent to restart it or to prepare it again, or for its retry.
func (m *member) crashed() bool {
	return !m.deleted && !m.claimed() && ((m.is(unitstate.Bound) && unitstatus.Failure(m.status) != "") || m.awaitsRetry())
}

// stoppedByFailure reports whether a unit's latest stop was a failure. It may run again by now.
func (m *member) stoppedByFailure() bool {
	stop := m.status.LastStop()
	return stop != nil && unitstate.IsFailure(stop.Reason)
}

func (m *member) awaitsRetry() bool { return unitstatus.AwaitsRetry(m.status) && !m.dormant() }

// failures returns how many units have failed in a row, up to and including an ended one.
func (m *member) failures() int {
	if !m.failed() || !m.endedEarly() || m.claimed() {
		return 0
	}
	return m.earlierFailures() + 1
}

// earlierFailures returns how many units have failed in a row before this one.
func (m *member) earlierFailures() int {
	before, _ := strconv.ParseUint(m.unit.GetAnnotations()[agentapi.FailuresAnnotation], 10, 16)
	return int(before)
}

// crashes returns agentapi.CrashesAnnotation for the successor of an ended unit. The loss of its agent is no crash.
func (m *member) crashes() int {
	if !m.is(unitstate.Failed) || unitstatus.Failure(m.status) == "" || m.claimed() {
		return 0
	}
	if m.endedAt().Sub(m.createdAt().Time) > failureMemory {
		return 1
	}
	before, _ := strconv.ParseUint(m.unit.GetAnnotations()[agentapi.CrashesAnnotation], 10, 16)
	return int(before) + 1
}

func (m *member) backoff() time.Duration {
	if m.claimed() { // its successor waits for a claim of its own, so there is no loop to slow down
		return 0
	}
	return min(time.Second<<min(m.failures(), 16), maxBackoff)
}

// untilReplaced returns what is left of an ended unit's back-off.
func (m *member) untilReplaced(now time.Time) time.Duration {
	return remaining(m.status.EndedAt, m.backoff(), now)
}

// awaitsReplacement reports whether the replacement of an ended unit may have yet to start.
func (m *member) awaitsReplacement(now time.Time) bool {
	return remaining(m.status.EndedAt, m.backoff()+time.Minute, now) > 0
}

// Retention returns for how long after its end a unit must not expire, because it is the record of its set's back-off.
func (s *Sets) Retention(unit kind.Instance) time.Duration {
	const timeToReplace = 5 * time.Second
	if m := s.memberOf(unit); m.failures() > 0 {
		return m.backoff() + timeToReplace
	}
	return 0
}

// atLastStop returns a unit with as much of its status at its last stop as describeFailure needs.
func (m *member) atLastStop() *member {
	stop := m.status.LastStop()
	then := &agent.UnitStatus{Agent: stop.Agent, Reason: stop.Reason, Message: stop.Message, ExitCode: stop.ExitCode}
	return &member{unit: m.unit, status: then}
}

// describeFailure returns where and why a unit has failed or crashed.
func (m *member) describeFailure() string {
	s := m.status
	if s.LastStop() != nil && m.awaitsRetry() { // it has left its agent
		s = m.atLastStop().status
	}
	if m.is(unitstate.Succeeded) {
		return fmt.Sprintf("%s exited on %s in its first minute, without an error and without having been busy", m.unit.GetName(), s.Agent)
	}
	text := fmt.Sprintf("%s failed on %s", m.unit.GetName(), s.Agent)
	if s.ExitCode != 0 {
		text += fmt.Sprintf(" with exit code %d", s.ExitCode)
	}
	return text + ": " + abbreviate(cmp.Or(s.Message, s.Reason))
}

func abbreviate(message string) string {
	if len(message) > maxFailureBytes {
		return strings.ToValidUTF8(message[:maxFailureBytes], "") + "..."
	}
	return message
}
