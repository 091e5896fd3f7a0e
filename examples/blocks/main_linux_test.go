package main

import (
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/netip"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/store"
)

func TestMain(m *testing.M) {
	if os.Getenv("BLOCKS_GREETING") != "" { // the test binary is also the process of a task
		main()
	}
	os.Exit(m.Run())
}

func TestBadCommands(t *testing.T) {
	for _, line := range []string{"", "add", "add a/b", "kill d", "start web"} {
		require.ErrorContains(t, execute(t.Context(), nil, line), "want add, remove or kill")
	}
	s, err := store.Open(t.Context(), store.Config{})
	require.NoError(t, err)
	defer func() { _ = s.Close() }()
	members := map[string]*store.Store{"a": s, "b": s}
	require.EqualError(t, execute(t.Context(), members, "remove nope"), "no such task")
	require.ErrorContains(t, execute(t.Context(), members, "kill a"), "already dead")
}

func TestTasksSurviveTheLeader(t *testing.T) {
	testenv.Long(t)
	core, logs := observer.New(zap.InfoLevel)
	defer log.SetOutput(log.Writer())
	log.SetOutput(io.MultiWriter(t.Output(), zap.NewStdLog(zap.New(core)).Writer()))
	leader := func() string {
		lines := logs.FilterMessageSnippet(" places ").All()
		return regexp.MustCompile(`leader (\w)`).FindStringSubmatch(lines[len(lines)-1].Message)[1]
	}

	// This listener reserves a port, which the proxies use on other loopback addresses.
	reserved, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = reserved.Close() }()
	fronts := map[string]string{}
	for i, name := range []string{"a", "b", "c"} {
		fronts[name] = fmt.Sprintf("127.82.0.%d:%d", i+1, reserved.Addr().(*net.TCPAddr).Port)
	}
	input, commands := io.Pipe()
	done, first := make(chan error), netip.MustParseAddrPort(fronts["a"])
	go func() {
		defer close(done)
		done <- run(t.TempDir(), first, input)
	}()
	defer func() {
		_ = commands.Close()
		require.NoError(t, <-done)
	}()
	send := func(lines ...string) {
		_, err := fmt.Fprintln(commands, strings.Join(lines, "\n"))
		require.NoError(t, err)
	}

	require.Eventually(t, func() bool { return logs.FilterMessageSnippet("joined").Len() >= 3 }, time.Minute, 50*time.Millisecond)
	send("add one", "add two", "add three")
	requireServing(t, fronts, "one", "two", "three")
	for name := range fronts {
		require.NotZero(t, logs.FilterMessageSnippet(" on "+name).Len(), "the tasks are spread")
	}

	killed := leader()
	send("kill "+killed, "add four")
	delete(fronts, killed)
	requireServing(t, fronts, "one", "two", "three", "four")
	require.NotEqual(t, killed, leader())

	send("remove two")
	requireServing(t, fronts, "one", "three", "four")

	require.NoError(t, syscall.Kill(os.Getpid(), syscall.SIGTERM))
	require.NoError(t, <-done)
	require.Equal(t, 1, logs.FilterMessageSnippet(" stopped: ").Len(), "only the killed member loses its store")
}

// requireServing waits until each proxy reaches exactly these tasks, and they run on members that have a proxy.
func requireServing(t *testing.T, fronts map[string]string, tasks ...string) {
	t.Helper()
	client := &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		for _, front := range fronts {
			reached := map[string]bool{}
			for range 8 * len(tasks) {
				response, err := client.Get("http://" + front)
				require.NoError(t, err)
				var task, member string
				_, err = fmt.Fscanf(response.Body, "%s on %s", &task, &member)
				_ = response.Body.Close()
				require.NoError(t, err)
				require.Contains(t, tasks, task)
				require.Contains(t, fronts, member)
				reached[task] = true
			}
			require.Len(t, reached, len(tasks))
		}
	}, 2*time.Minute, 250*time.Millisecond)
}
