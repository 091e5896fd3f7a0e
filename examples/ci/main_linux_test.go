package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/tests/supervisortest"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/proxy/proxytest"
)

// installation is three servers behind a load balancer.
type installation struct {
	t           *testing.T
	servers     []*exec.Cmd
	kubeconfigs []string // of each server
	forRunners  []string
	client      *https.Client // through the load balancer
}

func install(t *testing.T) *installation {
	here().shell(t, internet)
	in := &installation{t: t}
	var addresses, forServers []string
	for i := range 3 {
		ip, dir := fmt.Sprint("10.77.0.", i+1), t.TempDir()
		addresses, in.kubeconfigs = append(addresses, ip+":6443"), append(in.kubeconfigs, filepath.Join(dir, "kubeconfig"))
		args := []string{
			"server", "--listen", addresses[i], "--hosts", balancerIP, "--timeout", "16s",
			"--data-dir", filepath.Join(dir, "data"), "--kubeconfig", in.kubeconfigs[i],
		}
		in.servers = append(in.servers, attach(t, "private", ip).ci(t, append(args, forServers...)...))
		in.forRunners = startServer(t, in.servers[i], here().ci(t, "token", "create", "agent", "--kubeconfig", in.kubeconfigs[i]))
		flags, err := here().ci(t, "token", "create", "member", "--kubeconfig", in.kubeconfigs[i]).Output()
		require.NoError(t, err)
		forServers = strings.Fields(string(flags))
	}
	balance(t, addresses)
	cfg, err := https.LoadKubeconfig(in.kubeconfigs[0])
	require.NoError(t, err)
	cfg.Server = "https://" + balancer
	in.forRunners[1] = cfg.Server
	in.client, err = https.New(cfg)
	require.NoError(t, err)
	t.Cleanup(func() { _ = in.client.Close() })
	return in
}

func (in *installation) runner(name, publicIP string) (*exec.Cmd, netns) {
	machine, router := behindNAT(in.t, publicIP)
	dir := in.t.TempDir()
	// The runner is killed when the test ends. Its supervisor then still writes to the directory, to record the end of the containers.
	in.t.Cleanup(func() { supervisortest.RemoveSandboxes(in.t, filepath.Join(dir, "containers", "runtime")) })
	cmd := machine.ci(in.t, append([]string{"runner", "--name", name, "--cpus", "3", "--data-dir", dir}, in.forRunners...)...)
	require.NoError(in.t, cmd.Start())
	return cmd, router
}

func (in *installation) eventually(check func(context.Context, *assert.CollectT)) {
	in.t.Helper()
	require.EventuallyWithT(in.t, func(c *assert.CollectT) {
		ctx, cancel := context.WithTimeout(in.t.Context(), 20*time.Second)
		defer cancel()
		check(ctx, c)
	}, 3*time.Minute, 200*time.Millisecond)
}

func (in *installation) submit(k kind.Type[*Work], name string, spec WorkSpec) {
	in.eventually(func(ctx context.Context, c *assert.CollectT) {
		_, err := client.For(in.client, k).CreateOrUpdate(ctx, "default", name, func(w *Work) error { w.Spec = spec; return nil })
		require.NoError(c, err)
	})
}

func (in *installation) await(k kind.Type[*Work], name string, phase agent.Phase, runner string) (s agent.UnitStatus) {
	in.t.Helper()
	in.eventually(func(ctx context.Context, c *assert.CollectT) {
		w, err := client.For(in.client, k).Get(ctx, "default", name)
		require.NoError(c, err)
		s = w.Status
		require.True(c, s.Phase == phase && s.Agent == runner, "%+v", s)
	})
	return s
}

// firstLine follows a job's log until it has a line.
func (in *installation) firstLine(name string) (line string) {
	in.eventually(func(ctx context.Context, c *assert.CollectT) {
		log, err := client.For(in.client, jobs).Stream(ctx, "default", name, "log", url.Values{"follow": {"true"}})
		require.NoError(c, err)
		defer log.Close()
		line, err = bufio.NewReader(log).ReadString('\n')
		require.NoError(c, err)
	})
	return strings.TrimSpace(line)
}

func TestRunnersBehindNAT(t *testing.T) {
	testenv.Long(t)
	proxytest.InNamespace(t, func(t *testing.T) {
		testenv.NeedNftables(t)
		in := install(t)
		secret := kind.Secret.New()
		secret.Namespace, secret.Name, secret.StringData = "default", "key", map[string]string{"KEY": "hunter2"}
		_, err := client.For(in.client, kind.Secret).Create(t.Context(), secret)
		require.NoError(t, err)
		first, _ := in.runner("r1", "198.51.100.1")
		finish := filepath.Join(t.TempDir(), "finish")
		in.submit(services, "cache", WorkSpec{Script: "exec sleep 3600"})
		script := "echo ${#KEY} $KEY; until [ -e " + finish + " ]; do sleep 0.2; done; echo built; exit 3"
		in.submit(jobs, "build", WorkSpec{Secret: "key", Script: script})
		require.Equal(t, "7 ***", in.firstLine("build"))
		in.await(services, "cache", agent.Running, "r1")

		t.Log("exec works through every server")
		for _, kubeconfig := range in.kubeconfigs {
			cmd := here().ci(t, "exec", "--kubeconfig", kubeconfig, "build", "sh", "-c", "tr a-z A-Z; exit 7")
			cmd.Stdin = strings.NewReader("hello")
			out, err := cmd.Output()
			require.EqualError(t, err, "exit status 7")
			require.Equal(t, "HELLO", string(out))
		}

		t.Log("the job survives the loss of the first server")
		require.NoError(t, in.servers[0].Process.Kill())
		require.Equal(t, "7 ***", in.firstLine("build"))

		t.Log("on SIGTERM, a runner finishes its job, hands over its service and leaves; the log stays")
		require.NoError(t, first.Process.Signal(syscall.SIGTERM))
		in.eventually(func(ctx context.Context, c *assert.CollectT) {
			r, err := client.For(in.client, runners).Get(ctx, "", "r1")
			require.NoError(c, err)
			require.Equal(c, "true", r.Labels["agent.keelson.dev/draining"])
		})
		_, router := in.runner("r2", "198.51.100.2")
		require.NoError(t, os.WriteFile(finish, nil, 0o600))
		require.NoError(t, first.Wait())
		status := in.await(jobs, "build", agent.Failed, "r1")
		require.Equal(t, []int32{3, 1}, []int32{status.ExitCode, status.Starts})
		in.await(services, "cache", agent.Running, "r2")
		in.eventually(func(ctx context.Context, c *assert.CollectT) {
			_, err := client.For(in.client, runners).Get(ctx, "", "r1")
			require.True(c, apierrors.IsNotFound(err), err)
			log, err := client.For(in.client, jobs).Stream(ctx, "default", "build", "log", nil)
			require.NoError(c, err)
			defer log.Close()
			text, err := io.ReadAll(log)
			require.NoError(c, err)
			require.Equal(c, "7 ***\nbuilt\n", string(text))
		})

		t.Log("a runner that is cut off stops a deployment, which then fails instead of running again")
		lock := filepath.Join(t.TempDir(), "lock")
		in.submit(jobs, "deploy", WorkSpec{Once: true, Script: "exec 9>" + lock + "; flock 9; echo locked; exec sleep 3600"})
		require.Equal(t, "locked", in.firstLine("deploy"))
		in.runner("r3", "198.51.100.3")
		require.EqualError(t, exec.Command("flock", "--nonblock", lock, "true").Run(), "exit status 1")
		router.shell(t, "echo 0 >/proc/sys/net/ipv4/ip_forward")
		in.await(jobs, "deploy", agent.Failed, "r2")
		require.NoError(t, exec.Command("flock", "--nonblock", lock, "true").Run())
		in.await(services, "cache", agent.Running, "r3")
	})
}
