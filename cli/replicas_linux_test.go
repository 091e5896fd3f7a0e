package cli_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/cli"
	"github.com/keelson-dev/keelson/internal/certs/clustersecret"
	"github.com/keelson-dev/keelson/internal/tests/testport"
)

var starts = flag.Int("starts", 2, "how many clusters TestProcessesStartInAnyOrder starts")

// daemon is a command in its own process.
type daemon struct {
	output buffer
	kill   func()
}

func startDaemon(t *testing.T, args string, env ...string) *daemon {
	self, err := os.Executable()
	require.NoError(t, err)
	d := &daemon{}
	cmd := exec.Command(self, "-test.run=^TestProcessesStartInAnyOrder$")
	cmd.Env = append(append(os.Environ(), argsVariable+"=farm "+args), env...)
	cmd.Stdout, cmd.Stderr = &d.output, &d.output
	require.NoError(t, cmd.Start())
	d.kill = func() {
		_ = cmd.Process.Kill() // it may have been killed before
		_ = cmd.Wait()
	}
	t.Cleanup(func() {
		d.kill()
		if t.Failed() {
			t.Logf("%s:\n%s", args, &d.output)
		}
		require.False(t, clustersecret.Appears(d.output.String()))
	})
	return d
}

func (d *daemon) await(t *testing.T, text string) {
	require.Eventually(t, func() bool { return strings.Contains(d.output.String(), text) }, patience, 10*time.Millisecond, text)
}

// TestProcessesStartInAnyOrder follows docs/high-availability.md. In every other start, the last server is late.
func TestProcessesStartInAnyOrder(t *testing.T) {
	if args := os.Getenv(argsVariable); args != "" {
		os.Args = strings.Fields(args)
		cli.Main(cli.New(farm()).Root)
	}
	for i := range *starts {
		t.Run(fmt.Sprint(i), func(t *testing.T) { startInAnyOrder(t, i%2 == 1) })
	}
}

func startInAnyOrder(t *testing.T, late bool) {
	dir, secret := t.TempDir(), run(t, "token secret").succeeds(t)
	credential := run(t, "token credential --cluster-secret-file "+write(t, secret)).succeeds(t)
	addresses := []string{testport.Reserve(t).String(), testport.Reserve(t).String(), testport.Reserve(t).String()}
	join := "KEELSON_JOIN=https://" + strings.Join(addresses, ",https://")

	var servers []*daemon
	var worker *daemon
	order := rand.Perm(len(addresses) + 1)
	t.Log("the order is", order)
	for _, i := range order {
		if i == len(addresses) {
			worker = startDaemon(t, "agent --name w --data-dir "+filepath.Join(dir, "w"), join, "KEELSON_TOKEN="+credential)
			continue
		}
		if late && len(servers) == 2 {
			servers[0].await(t, "waiting for "+addresses[i])
			servers[1].await(t, "waiting for "+addresses[i])
		}
		args := fmt.Sprintf("server --listen %s --data-dir %s/%d", addresses[i], dir, i)
		servers = append(servers, startDaemon(t, args, join, "KEELSON_CLUSTER_SECRET="+secret))
	}

	worker.await(t, "w has joined")
	for _, server := range servers {
		server.await(t, "kubectl --kubeconfig")
	}
	var seen []string
	for i := range addresses {
		admin := user{t, filepath.Join(dir, fmt.Sprint(i), "kubeconfig")}
		admin.until("get boxes -o name", "/w")
		seen = append(seen, admin.do("get members -o name"))
	}
	require.Len(t, strings.Fields(seen[0]), 3)
	require.Equal(t, []string{seen[0], seen[0], seen[0]}, seen)
}
