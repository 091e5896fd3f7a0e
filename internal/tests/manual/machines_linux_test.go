package manual_test

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// testAddress is the test's own address in the machines' network.
const testAddress = "10.77.0.254"

// machine is a set of namespaces in which systemd runs. See testdata/boot.sh.
type machine struct {
	pid     int // of its systemd
	address string
}

// path returns the path at which the test finds a file of the machine.
func (m machine) path(name string) string { return fmt.Sprintf("/proc/%d/root%s", m.pid, name) }

// needMachines skips the test unless it can boot machines. It returns the root of the cgroup v2 hierarchy.
func needMachines(t *testing.T) string {
	testenv.Need(t, "root", "unshare", "--mount", "--pid", "--fork", "--cgroup", "true")
	testenv.Need(t, "systemd", "/lib/systemd/systemd", "--version")
	const overlay = `mount -t tmpfs none "$0" && cd "$0" && mkdir u w r && mount -t overlay -o lowerdir=/,upperdir=u,workdir=w none r`
	testenv.Need(t, "overlayfs", "unshare", "--mount", "sh", "-c", overlay, t.TempDir())
	testenv.Need(t, "cgroup v2", "findmnt", "--types", "cgroup2", "--options", "rw")
	mount, err := exec.Command("findmnt", "--types", "cgroup2", "--options", "rw", "--first-only", "--noheadings", "-o", "TARGET").Output()
	require.NoError(t, err)
	return strings.TrimSpace(string(mount))
}

// bootMachines connects new machines to the test's network namespace. The shell then resolves their names, and reaches them with ssh.
// The test itself has the name self.
func bootMachines(sh *shell, cgroups, self string, names ...string) map[string]machine {
	t := sh.t
	sh.run("ip link add lan up type bridge && ip address add " + testAddress + "/24 dev lan")
	machines := map[string]machine{}
	hosts := fmt.Sprintf("127.0.0.1 localhost\n%s %s\n", testAddress, self)
	for i, name := range names {
		machines[name] = machine{pid: boot(t, cgroups, name), address: fmt.Sprint("10.77.0.", i+1)}
		hosts += machines[name].address + " " + name + "\n"
	}
	require.NoError(t, os.WriteFile(filepath.Join(sh.dir, "hosts"), []byte(hosts), 0o644))
	fmt.Fprintln(sh.input, "exec unshare --mount bash")
	sh.run("mount --bind hosts /etc/hosts")
	sh.run(`declare -A pids
		ssh() { nsenter --all --target "${pids[$1]}" env -i PATH=/usr/local/bin:/usr/sbin:/usr/bin timeout 5m sh -c "${*:2}"; }`)
	for name, m := range machines {
		require.Eventually(t, func() bool {
			program, _ := os.Readlink(fmt.Sprintf("/proc/%d/exe", m.pid)) // until that is systemd, the root may be the host's
			_, err := os.Stat(m.path("/run/systemd/private"))
			return err == nil && filepath.Base(program) == "systemd"
		}, time.Minute, 20*time.Millisecond, "%s does not boot", name)
		sh.run(fmt.Sprintf("pids[%s]=%d; ip link add %[1]s up master lan type veth peer name eth0 netns %[2]d", name, m.pid))
		sh.run(fmt.Sprintf("ssh %s 'cat >/etc/hosts && ip link set eth0 up && ip address add %s/24 dev eth0' <hosts", name, m.address))
	}
	return machines
}

// boot starts a machine in a cgroup of its own, and returns its first process.
func boot(t *testing.T, cgroups, name string) int {
	cgroup, err := os.MkdirTemp(cgroups, "keelson-test-")
	require.NoError(t, err)
	t.Cleanup(func() { removeCgroup(t, cgroup) })
	require.NoError(t, os.Chmod(cgroup, 0o755)) // for services with a delegated cgroup
	const enter = `echo 0 >"$0/cgroup.procs" && exec unshare --cgroup sh testdata/boot.sh "$@"`
	cmd := exec.Command("sh", "-c", enter, cgroup, name, t.TempDir())
	cmd.Stderr = t.Output()
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWPID | syscall.CLONE_NEWNS | syscall.CLONE_NEWNET | syscall.CLONE_NEWUTS | syscall.CLONE_NEWIPC,
		Setsid:     true,
		Pdeathsig:  syscall.SIGKILL,
	}
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		assert.NoError(t, cmd.Process.Kill()) // and with it all processes of the machine
		_ = cmd.Wait()                        // reports the signal
	})
	return cmd.Process.Pid
}

func removeCgroup(t *testing.T, root string) {
	var dirs []string
	assert.NoError(t, filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() {
			dirs = append(dirs, path)
		}
		return err
	}))
	for _, dir := range slices.Backward(dirs) {
		assert.EventuallyWithT(t, func(t *assert.CollectT) { assert.NoError(t, os.Remove(dir)) }, time.Minute, 20*time.Millisecond)
	}
}
