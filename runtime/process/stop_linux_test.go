package process_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	kruntime "github.com/keelson-dev/keelson/runtime"
)

func TestUnitStopsFirstProcessThenTheRest(t *testing.T) {
	const child = `sh -c 'trap "echo wrong" ALRM; trap "sleep 0.1; echo flushed; exit" TERM; echo ready; while :; do sleep 0.05; done' & `
	const script = child + "setsid " + child + `trap 'sleep 0.2; echo first; exit 3' ALRM; echo ready; while :; do sleep 0.05; done`
	for name, config := range modes {
		t.Run(name, func(t *testing.T) {
			p, id := unit{Script: script, StopSignal: runtimeapi.Signal_SIGNAL_SIGALRM}.start(t, open(t, config))
			eventually(t, "all traps", func() bool { return strings.Count(p.log("c"), "ready") == 3 })
			require.NoError(t, p.r.StopContainer(t.Context(), id, 3600))
			require.EqualValues(t, 3, p.exit(id).ExitCode)
			require.Regexp(t, `(?s)first.*flushed.*flushed`, p.log("c"))
			require.NotContains(t, p.log("c"), "wrong")
		})
	}
}

func TestUnitIsKilledAfterTheShortestGracePeriod(t *testing.T) {
	const script = `sh -c 'trap "echo ignored" TERM; echo ready; while :; do sleep 0.05; done'; true`
	for name, config := range modes {
		t.Run(name, func(t *testing.T) {
			p, id := unit{Script: script}.start(t, open(t, config))
			p.awaitReady()
			patient := make(chan error, 1)
			go func() { patient <- p.r.StopContainer(t.Context(), id, 3600) }()
			eventually(t, "SIGTERM", func() bool { return strings.Contains(p.log("c"), "ignored") })
			require.NoError(t, p.r.StopContainer(t.Context(), id, 0))
			require.NoError(t, <-patient)
			require.Zero(t, processesOf(id))
		})
	}
}

func TestPodStopsWithItsFirstProcess(t *testing.T) {
	p := newPod(t, open(t, modes["supervised"]), "one")
	id := p.start(containerConfig("c", "sh", "-c", `(trap '' TERM; echo ready; sleep 1000); true`))
	p.awaitReady()
	require.NoError(t, p.r.StopContainer(t.Context(), id, 3600))
	require.Zero(t, processesOf(id))
}

func TestProbeOfAUnitLeavesNoChildren(t *testing.T) {
	command := []string{"sh", "-c", "sleep 1000 >/dev/null 2>&1 & echo $!"}
	for name, config := range modes {
		t.Run(name, func(t *testing.T) {
			p, id := unit{Script: "exec sleep 1000"}.start(t, open(t, config))
			require.NotEmpty(t, p.exec(id, command...))
			require.LessOrEqual(t, processesOf(id), 1)

			require.NoError(t, p.r.StreamExec(t.Context(), id, command, kruntime.Streams{}))
			p.exec(id, "true")
			eventually(t, "the child of a client's command", func() bool { return processesOf(id) == 2 })
		})
	}
}
