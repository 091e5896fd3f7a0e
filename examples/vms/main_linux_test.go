package main

import (
	"bufio"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// asProgram makes the test binary run main.
const asProgram = "KEELSON_TEST_VMS"

func TestMain(m *testing.M) {
	if os.Getenv(asProgram) != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

// releasedVariable names a binary of this example from an earlier release, which the test then also mixes with this one.
const releasedVariable = "KEELSON_RELEASED_VMS"

func program(t *testing.T, executable string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), executable, args...)
	cmd.Env, cmd.Stderr, cmd.SysProcAttr = append(os.Environ(), asProgram+"=1"), t.Output(), dieWithAgent()
	t.Cleanup(func() { _ = cmd.Wait() })
	return cmd
}

func TestVMsMoveWhenTheirAgentIsKilled(t *testing.T) {
	if _, err := exec.LookPath("kubectl"); err != nil {
		t.Skip("kubectl is not in PATH")
	}
	self, err := os.Executable()
	require.NoError(t, err)
	t.Run("same release", func(t *testing.T) { testVMsMove(t, self, self) })
	if released := os.Getenv(releasedVariable); released != "" {
		t.Run("released control plane", func(t *testing.T) { testVMsMove(t, released, self) })
		t.Run("released agents", func(t *testing.T) { testVMsMove(t, self, released) })
	}
}

// webManifest copies web.yaml with a command that exits after its agent. Only Linux would end the VM of a killed agent by itself.
func webManifest(t *testing.T, dir string) string {
	manifest, err := os.ReadFile("web.yaml")
	require.NoError(t, err)
	changed := strings.Replace(string(manifest), "exec sleep 86400", "while kill -0 $PPID; do sleep 1; done", 1)
	file := filepath.Join(dir, "web.yaml")
	require.NoError(t, os.WriteFile(file, []byte(changed), 0o600))
	return file
}

func testVMsMove(t *testing.T, serverBinary, agentBinary string) {
	dir := t.TempDir()
	kubeconfig := filepath.Join(dir, "kubeconfig")
	server := program(t, serverBinary, "serve", "--data-dir", filepath.Join(dir, "plane"),
		"--listen", "127.0.0.1:0", "--kubeconfig", kubeconfig, "--timeout", "4s")
	stdout, err := server.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, server.Start())
	_, err = bufio.NewReader(stdout).ReadString('\n') // the server is ready
	require.NoError(t, err)
	line, err := program(t, serverBinary, "token", "create", "agent", "--kubeconfig", kubeconfig).Output()
	require.NoError(t, err)
	join := func(name, rack string) *exec.Cmd {
		flags := strings.Fields(string(line))
		args := []string{"agent", "--name", name, "--rack", rack, "--data-dir", filepath.Join(dir, name)}
		cmd := program(t, agentBinary, append(args, flags...)...)
		require.NoError(t, cmd.Start())
		return cmd
	}
	kubectl := func(args string) string {
		out, _ := exec.CommandContext(t.Context(), "kubectl", append([]string{"--kubeconfig", kubeconfig, "--cache-dir", dir}, strings.Fields(args)...)...).CombinedOutput()
		return string(out) // an error is in it
	}
	await := func(args, pattern string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		for {
			out := kubectl(args)
			if regexp.MustCompile(pattern).MatchString(out) {
				return
			}
			select {
			case <-ctx.Done():
				require.Regexp(t, pattern, out, "kubectl %s", args)
			case <-time.After(time.Second):
			}
		}
	}

	resources := kubectl("api-resources -o name")
	require.Contains(t, resources, "vms.vms.example.com\n")
	require.NotRegexp(t, "pods|nodes|deployments", resources)
	join("m3", "b")
	await("get machines", `m3 +true`)
	require.Equal(t, "vm.vms.example.com/web created\n", kubectl("apply -f "+webManifest(t, dir)))
	await("describe vm web", `FailedScheduling .* 0/1 machines are available: 1 machine\(s\) were not in rack a`)

	first := join("m1", "a")
	await("get vms", `web +m1 +Running`)
	const log = "get --raw /apis/vms.example.com/v1/namespaces/default/vms/web/log"
	await(log, `^booted\n$`)
	second := join("m2", "a")
	require.NoError(t, first.Process.Kill())
	await("get vms", `web +m2 +Running`)
	await(log, `^booted\n$`)
	require.FileExists(t, filepath.Join(dir, "m2", "default_web.log"))
	await("get machines", `m1 +false`)
	await("get events", `Unbound +vm/web +Machine m1 is lost`)

	if serverBinary == agentBinary { // earlier releases cannot drain
		out, err := program(t, serverBinary, "drain", "m2", "-kubeconfig", kubeconfig).Output()
		require.NoError(t, err)
		require.Equal(t, "machine/m2 is drained\n", string(out))
		await("describe vm web", `1 machine\(s\) were draining`)
		require.NoError(t, program(t, serverBinary, "uncordon", "m2", "--kubeconfig", kubeconfig).Run())
		await("get vms", `web +m2 +Running`)
	}

	for _, cmd := range []*exec.Cmd{second, server} {
		require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
		require.NoError(t, cmd.Wait())
	}
}
