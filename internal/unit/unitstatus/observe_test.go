package unitstatus

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
)

func atSecond(n int64) *metav1.Time { return new(metav1.Unix(1_000_000+n, 0)) }

func TestTransitionOfWaitsAndRetries(t *testing.T) {
	type status = agent.UnitStatus
	const now = 100
	failure := &agent.Stop{Reason: "Error", Message: "broken", Agent: "a"}
	retry := func(at *metav1.Time) *agent.ExtendedStatus {
		return &agent.ExtendedStatus{LastStop: failure, Retries: 1, RetryAt: at}
	}
	const retrying = "retry 1 of 3 after Error on a: broken"
	timedOut := func(agentName, why string) status {
		message := "the unit did not start within 1m0s: " + why
		return status{Phase: agent.Failed, Agent: agentName, Reason: "WaitTimedOut", Message: message, EndedAt: atSecond(now)}
	}
	for name, test := range map[string]struct {
		from status
		c    Observe
		want status // the zero value means no change
		due  time.Duration
	}{
		"in the queue": {from: status{Phase: agent.Waiting}, want: timedOut("", "it was still in the queue")},
		"unschedulable": {
			from: status{Phase: agent.Waiting, Reason: "Unschedulable", Message: "no GPU"}, want: timedOut("", "no GPU"),
		},
		"never early":  {from: status{Phase: agent.Waiting, QueuedAt: atSecond(now - 60)}, due: time.Second},
		"not started":  {from: status{Phase: agent.Bound, Agent: "a"}, want: timedOut("a", "a has yet to start it")},
		"restart wait": {from: status{Phase: agent.Bound, Agent: "a", StartedAt: atSecond(1)}},
		"running":      {from: status{Phase: agent.Running, Agent: "a", StartedAt: atSecond(1)}},
		"preparing": {
			from: status{Phase: agent.Bound, Agent: "a", Reason: "Preparing", Message: "pulling"},
			want: timedOut("a", "a is preparing it: pulling"),
		},
		"suspended": {
			from: status{Phase: agent.Waiting}, c: Observe{Needs: agent.Needs{Suspended: true}},
			want: status{Phase: agent.Waiting, Reason: "Suspended", Message: "the unit was suspended"},
		},
		"resumed": {
			from: status{Phase: agent.Waiting, Reason: "Suspended"},
			want: status{Phase: agent.Waiting, QueuedAt: atSecond(now)}, due: 61 * time.Second,
		},
		"failed with a retry": {
			from: status{Phase: agent.Stopped, Agent: "a", Reason: "Error", ExitCode: 3, Starts: 1, Keelson: retry(atSecond(now + 10))},
			want: status{
				Phase: agent.Waiting, Reason: "Retrying", Message: retrying, Starts: 1,
				QueuedAt: atSecond(now), Keelson: retry(atSecond(now + 10)),
			},
			due: 10 * time.Second,
		},
		"in a back-off": {from: status{Phase: agent.Waiting, Reason: "Retrying", Keelson: retry(atSecond(now + 1))}, due: time.Second},
		"after a back-off": {
			from: status{Phase: agent.Waiting, Reason: "Retrying", Keelson: retry(atSecond(1))},
			want: status{Phase: agent.Waiting, Reason: "Retrying", QueuedAt: atSecond(now), Keelson: retry(nil)}, due: 61 * time.Second,
		},
		"resumed in a back-off": {
			from: status{Phase: agent.Waiting, Reason: "Suspended", Keelson: retry(atSecond(now + 5))},
			want: status{
				Phase: agent.Waiting, Reason: "Retrying", Message: retrying, QueuedAt: atSecond(now), Keelson: retry(atSecond(now + 5)),
			},
			due: 5 * time.Second,
		},
	} {
		t.Run(name, func(t *testing.T) {
			test.c.Created, test.c.Needs.WaitTimeout, test.c.Needs.Retry.Limit = atSecond(0).Time, time.Minute, 3
			if test.want == (status{}) {
				test.want = test.from
			}
			shared := Extended(&test.from)
			got, err := Apply(test.from, atSecond(now).Time, &test.c)
			require.NoError(t, err)
			require.Equal(t, test.want, asReleased(got))
			require.Equal(t, test.due, UntilDue(&got, &test.c, atSecond(now).Time))
			require.Equal(t, shared, Extended(&test.from))
		})
	}
}

func TestRetryBackoffDoublesUpToItsLimit(t *testing.T) {
	for _, test := range []struct {
		first  time.Duration
		number int32
		want   time.Duration
	}{
		{0, 1, 10 * time.Second}, {0, 3, 40 * time.Second}, {0, 7, 10 * time.Minute}, {time.Millisecond, 10_000, 10 * time.Minute},
		{time.Hour, 1, time.Hour}, {time.Hour, 5, time.Hour},
	} {
		require.Equal(t, test.want, backoff(agent.Retry{Backoff: test.first}, test.number), "%+v", test)
	}
}

func TestExtendKeepsAndDropsTerms(t *testing.T) {
	type extended = agent.ExtendedStatus
	minute, devices, usage := &metav1.Duration{Duration: time.Minute}, map[string][]string{"gpu": {"0"}}, &agent.Usage{PeakMemoryBytes: 1}
	all := extended{Timeout: minute, Retries: 1, Devices: devices, Predecessor: "p", Prepared: true, Usage: usage}
	for name, test := range map[string]struct {
		now  agent.UnitStatus
		want extended
	}{
		"omitted":   {agent.UnitStatus{Phase: agent.Bound, Agent: "a"}, all},
		"preparing": {agent.UnitStatus{Phase: agent.Bound, Agent: "a", Reason: "Preparing"}, all},
		"unbound":   {agent.UnitStatus{Phase: agent.Waiting}, extended{Retries: 1, Usage: usage}},
		"ended":     {agent.UnitStatus{Phase: agent.Canceled, Agent: "a"}, extended{Retries: 1, Usage: usage, Devices: devices}},
	} {
		shared := all
		was := agent.UnitStatus{Phase: agent.Bound, Agent: "a", Keelson: &shared}
		Complete(&was, &test.now, writeWith(agent.Needs{Timeout: time.Minute}))
		require.Equal(t, test.want, *test.now.Keelson, name)
		require.Equal(t, all, shared, name)
	}
}

func TestAnAwaitedStartHasItsCause(t *testing.T) {
	s := &agent.UnitStatus{Phase: agent.Bound, Agent: "a", Reason: "NoFreePort", Message: "all ports are in use"}
	require.Equal(t, "a has yet to start it: all ports are in use", AwaitedStart(s))
}
