package process_test

import (
	"os"
	"os/user"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/runtime/process"
)

func TestUmaskIsNotInherited(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0o077))
	for name, config := range modes {
		t.Run(name, func(t *testing.T) {
			p := newPod(t, open(t, config), "one")
			id := p.start(containerConfig("main", "sleep", "1000"))
			require.Equal(t, "0022\n", p.exec(id, "sh", "-c", "umask"))
			p.exit(p.start(containerConfig("other", "sh", "-c", "umask")))
			require.Contains(t, p.log("other"), " 0022\n")
			require.Equal(t, "755\n640\n", p.exec(id, "stat", "-c", "%a", p.logs, filepath.Join(p.logs, "other.log")))
			require.Equal(t, 0o077, syscall.Umask(0o077), "the agent keeps its own")
		})
	}
}

func TestHostnameResolves(t *testing.T) {
	r := open(t, process.Config{})
	needNamespaces(t, r)
	machine, err := os.ReadFile("/etc/hosts")
	require.NoError(t, err)
	for _, tc := range []struct{ hostname, domain, want string }{
		{"plain", "", "plain"},
		{"db-0", "db.ns.svc.cluster.local", "db-0.db.ns.svc.cluster.local db-0"},
		{"db-1.db.ns.svc.cluster.local", "db.ns.svc.cluster.local", "db-1.db.ns.svc.cluster.local db-1"},
	} {
		config := podConfig(tc.hostname)
		config.Annotations = map[string]string{"keelson.dev/pod-domain": tc.domain}
		p := &pod{T: t, r: r}
		p.id, err = r.RunPodSandbox(t.Context(), config, "")
		require.NoError(t, err)
		sandbox, err := r.PodSandboxStatus(t.Context(), p.id, false)
		require.NoError(t, err)
		id := p.start(containerConfig("c", "sleep", "1000"))
		require.Equal(t, sandbox.Status.Network.Ip+" "+tc.want+"\n", p.exec(id, "sh", "-c", "getent -s files hosts $(uname -n) | xargs"))
		require.Contains(t, p.exec(id, "cat", "/etc/hosts"), string(machine))
	}
}

func TestHomeOfAnotherUser(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("runAsUser needs root")
	}
	known, err := user.LookupId("65534")
	require.NoError(t, err)
	t.Setenv("HOME", "/agent")
	t.Setenv("USER", "agent")
	t.Setenv("TMPDIR", t.TempDir())
	p := newPod(t, open(t, process.Config{}), "one")
	for _, tc := range []struct {
		name       string
		uid        int64
		home, want string
	}{
		{"agent", 0, "", "/agent,agent," + os.Getenv("TMPDIR")},
		{"known", 65534, "", known.HomeDir + "," + known.Username + ","},
		{"unknown", 54321, "", "/,,"},
		{"explicit", 54321, "/data", "/data,,"},
	} {
		config := containerConfig(tc.name, "sh", "-c", `echo "$HOME,$USER,$TMPDIR"`)
		security := &runtimeapi.LinuxContainerSecurityContext{RunAsUser: &runtimeapi.Int64Value{Value: tc.uid}}
		config.Linux = &runtimeapi.LinuxContainerConfig{SecurityContext: security}
		if tc.home != "" {
			config.Envs = []*runtimeapi.KeyValue{{Key: "HOME", Value: []byte(tc.home)}}
		}
		p.exit(p.start(config))
		require.Contains(t, p.log(tc.name), " F "+tc.want+"\n")
	}
}

func TestOutputOfProcessOne(t *testing.T) {
	r := open(t, process.Config{})
	needNamespaces(t, r)
	answer, err := r.Status(t.Context(), true)
	require.NoError(t, err)
	if os.Geteuid() != 0 || !strings.Contains(answer.Info["isolation"], "pid") {
		t.Skip("needs root and a pid namespace")
	}
	p := newPod(t, r, "one")
	p.exit(p.start(containerConfig("init", "sh", "-c", "echo out >/proc/1/fd/1; echo err >/proc/1/fd/2")))
	require.Contains(t, p.log("init"), "stdout F out\n")
	require.Contains(t, p.log("init"), "stderr F err\n")

	first := p.start(containerConfig("first", "sleep", "1000"))
	second := p.start(containerConfig("second", "sleep", "1000"))
	p.exec(first, "sh", "-c", "echo hook >/proc/1/fd/1")
	require.NoError(t, r.StopContainer(t.Context(), first, 0))
	p.exec(second, "sh", "-c", "echo later >/proc/1/fd/1")
	require.NoError(t, r.StopContainer(t.Context(), second, 0))
	require.Regexp(t, `^\S+ stdout F hook\n$`, p.log("first"))
	require.Regexp(t, `^\S+ stdout F later\n$`, p.log("second"))
}
