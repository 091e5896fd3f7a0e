package agent_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controlplane"
)

// pausingWriter blocks for 35 s, and again when all but the end of the output has arrived.
type pausingWriter struct{ taken, nextPause int }

func (w *pausingWriter) Write(p []byte) (int, error) {
	if w.taken >= w.nextPause {
		time.Sleep(35 * time.Second)
		w.nextPause += 1_800_000
	}
	w.taken += len(p)
	return len(p), nil
}

func TestExecWaitsForAReaderThatPauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, 1, func(*site, int, *controlplane.Config) {})
		s.joinFromNAT("a", simulatedShell(nil))
		admin := authn.User{Name: "alice", Groups: []string{"system:masters"}}
		for _, c := range []client.Client{s.cp.ClientFor(admin), s.remote(admin)} {
			var output pausingWriter
			streams := client.Streams{Stdin: strings.NewReader(strings.Repeat("x", 2_000_000)), Stdout: &output}
			require.NoError(t, client.For(c, vms).Exec(t.Context(), "default", "a", []string{"cat"}, streams))
			require.Equal(t, 2_000_000, output.taken)
		}
	})
}
