package cli_test

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAgentReportsOnlyARealJoin(t *testing.T) {
	t.Parallel()
	own, other := startServer(t, t.TempDir(), ""), startServer(t, t.TempDir(), "")
	line := "agent --data-dir " + t.TempDir() + " --name "
	first := run(t, line+"a "+own.do("token create agent"))
	first.await(t, "a has joined")
	first.stop().succeeds(t)
	run(t, line+"b").fails(t, 1, `start it with the name "a"`)

	join, _, _ := strings.Cut(other.do("token create agent"), "--ca-hash")
	misdirected := run(t, line+"a "+join)
	misdirected.await(t, "belongs to another cluster")
	misdirected.stop().succeeds(t)
	require.NotContains(t, misdirected.stderr.String(), "has joined")

	run(t, line+"a").await(t, "a has joined") // the wrong address was not saved
}

func TestAStopDuringAJoinIsNoFailure(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"agent", "gateway --listen 127.0.0.1:0"} {
		silent, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
		require.NoError(t, err)
		join := fmt.Sprintf("--join https://%s --ca-hash sha256:%064d --token abcdef.0123456789abcdef", silent.Addr(), 0)
		joining := webFarm{t: t}.run("%s --name a --data-dir %s %s", command, t.TempDir(), join)
		go func() {
			<-joining.exited
			_ = silent.Close()
		}()
		conn, err := silent.Accept()
		require.NoError(t, err, "%s: %s", command, &joining.stderr)
		joining.stop().succeeds(t)
		require.NoError(t, conn.Close())
	}
}
