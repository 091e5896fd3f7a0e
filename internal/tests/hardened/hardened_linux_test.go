package hardened

import (
	"bufio"
	"flag"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

var (
	all      = flag.Bool("all", false, "also try each setting alone, as root and as another user")
	binaries = flag.String("binaries", "", "directory with quickstart, orchestrator and node (default: build them)")
	inside   = flag.Bool("inside", false, "internal: this process is the first one of a host")
)

// patience bounds the run on one host. It is never what a test waits for.
const patience = 8 * time.Minute

const (
	ipv6Off         = "ipv6/conf/all/disable_ipv6=1"
	privilegedPorts = "ipv4/ip_unprivileged_port_start=1024"
)

func hosts() map[string]host {
	noIPv6 := []string{ipv6Off, "ipv6/conf/default/disable_ipv6=1"}
	routing := []string{"ipv4/ip_forward=0", "ipv4/conf/all/rp_filter=1", "ipv4/conf/default/rp_filter=1", privilegedPorts}
	combined := host{
		umask: 0o077, sysctls: slices.Concat(noIPv6, routing), deniedFamilies: []uint32{unix.AF_NETLINK},
		mountOptions: "noexec,nosuid,nodev", procOptions: "hidepid=2", home: "none", openFiles: 256, noNewPrivs: true,
	}
	if !*all {
		return map[string]host{"combined,root": combined}
	}
	out := map[string]host{}
	for name, h := range map[string]host{
		"combined":           combined,
		"umask-027":          {umask: 0o027},
		"umask-077":          {umask: 0o077},
		"ipv6-disabled":      {sysctls: noIPv6},
		"bindv6only":         {sysctls: []string{"ipv6/bindv6only=1"}},
		"no-AF_INET6":        {deniedFamilies: []uint32{unix.AF_INET6}},
		"no-AF_NETLINK":      {deniedFamilies: []uint32{unix.AF_NETLINK}},
		"strict-routing":     {sysctls: routing},
		"no-default-route":   {noDefaultRoute: true},
		"isolated":           {noDefaultRoute: true, deniedFamilies: []uint32{unix.AF_NETLINK, unix.AF_INET6}},
		"no-user-namespaces": {noNamespaces: true},
		"noexec":             {mountOptions: "noexec,nosuid,nodev"},
		"hidepid":            {procOptions: "hidepid=2"},
		"no-home":            {home: "none"},
		"read-only-home":     {home: "read-only"},
		"few-files":          {openFiles: 128},
		"no-new-privileges":  {noNewPrivs: true},
	} {
		out[name+",root"] = h
		h.uid = nobody
		out[name+",user"] = h
	}
	return out
}

func TestHosts(t *testing.T) {
	if !*inside {
		testenv.Need(t, "root and new namespaces", "unshare", "--net", "--mount", "--uts", "--pid", "--fork", "--mount-proc",
			"ip", "link", "add", "inner", "type", "veth", "peer", "name", "outer")
		testenv.Need(t, "kubectl", "kubectl", "version", "--client")
	}
	dir := *binaries
	if dir == "" {
		dir = t.TempDir()
		shell(t, `umask 022; cd ../../../examples; go build -o "$1/" ./quickstart ./orchestrator ./node`, dir)
	}
	for _, name := range slices.Sorted(maps.Keys(hosts())) {
		h := hosts()[name]
		t.Run(name, func(t *testing.T) {
			if *inside {
				h.setUp(t, dir)
				t.Run("quickstart", h.testQuickstart)
				t.Run("cluster", h.testCluster)
				t.Run("listen", h.testListenErrors)
				return
			}
			t.Parallel()
			args := []string{"-inside", "-binaries", dir, "-test.run", "^TestHosts$/^" + name + "$", "-test.timeout", patience.String()}
			args = append(args, "-test.skip", flag.Lookup("test.skip").Value.String())
			if *all {
				args = append(args, "-all")
			}
			cmd := exec.CommandContext(t.Context(), "/proc/self/exe", append(args, "-test.v", "-test.parallel=2")...)
			cmd.SysProcAttr = h.namespaces()
			out, err := cmd.CombinedOutput()
			require.NoError(t, err, "%s", out)
			require.Contains(t, string(out), "--- PASS: TestHosts/"+name+"/")
			t.Logf("%s", out)
		})
	}
}

func (h host) testQuickstart(t *testing.T) {
	t.Parallel()
	p := h.run(t, "quickstart")
	p.expect(`quickstart: ok`)
	require.NoError(t, p.cmd.Wait())
}

// testListenErrors asks for addresses that the host denies. The error must name the setting.
func (h host) testListenErrors(t *testing.T) {
	settings := map[string]string{}
	if h.uid != 0 && slices.Contains(h.sysctls, privilegedPorts) {
		settings["127.0.0.1:443"] = "ip_unprivileged_port_start"
	}
	if _, err := os.Stat("/proc/sys/net/ipv6"); err == nil && slices.Contains(h.sysctls, ipv6Off) {
		settings["[::1]:7443"] = "disable_ipv6"
	}
	if slices.Contains(h.deniedFamilies, unix.AF_INET6) {
		settings["[::1]:7443"] = "RestrictAddressFamilies"
	}
	for address, setting := range settings {
		var out strings.Builder
		cmd := h.command(t, "orchestrator", "--listen", address, "--data-dir=")
		cmd.Stderr = &out
		require.NoError(t, h.start(cmd))
		require.Error(t, cmd.Wait())
		require.Contains(t, out.String(), setting)
	}
}

// testCluster runs a control plane that listens on all addresses, a node that joins it, and a pod that reports what it finds.
func (h host) testCluster(t *testing.T) {
	t.Parallel()
	plane := h.run(t, "orchestrator", "--machines", "--listen", "0.0.0.0:6443", "--data-dir", "/var/tmp/plane", "--kubeconfig", kubeconfig)
	plane.expect(`kubectl --kubeconfig`)
	var flags strings.Builder
	create := h.command(t, "orchestrator", "token", "create", "node", "--kubeconfig", kubeconfig)
	create.Stdout = &flags
	require.NoError(t, h.start(create))
	require.NoError(t, create.Wait())
	join := strings.Fields(flags.String())
	require.Equal(t, "https://"+hostAddress+":6443", join[1])
	node := h.run(t, "node", append(join, "--data-dir", "/var/tmp/node")...)
	node.expect(hostName + ` has joined`)

	if h.noNamespaces && h.uid != 0 {
		kubectl(t, reportingPod, "create", "--validate=false", "-f", "-")
		kubectl(t, "", "wait", "pod/web", "--timeout=5m", "--for=jsonpath={.status.containerStatuses[0].state.waiting.message}")
		require.Contains(t, kubectl(t, "", "get", "pod/web", "-o", "yaml"), "user.max_user_namespaces")
	} else {
		h.checkPod(t)
	}
	for _, p := range []*process{node, plane} {
		require.NoError(t, p.cmd.Process.Signal(syscall.SIGTERM))
		require.NoError(t, p.cmd.Wait())
	}
}

const reportingPod = `
apiVersion: v1
kind: ConfigMap
metadata: {name: web}
data: {page: hello}
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  subdomain: shop
  securityContext: {runAsUser: 54321}
  volumes:
  - {name: config, configMap: {name: web, items: [{key: page, path: deep/er/page}]}}
  - {name: scratch, emptyDir: {}}
  - {name: dir, hostPath: {path: /var/tmp/created/dir, type: DirectoryOrCreate}}
  - {name: file, hostPath: {path: /var/tmp/created-file, type: FileOrCreate}}
  - {name: untyped, hostPath: {path: /var/tmp/untyped/dir}}
  containers:
  - name: main
    image: none
    command: [sh, -c, "echo started; touch /app/scratch/ready; exec sleep 1000"]
    readinessProbe: {exec: {command: [test, -e, /app/scratch/ready]}, periodSeconds: 1, timeoutSeconds: 60}
    volumeMounts:
    - {name: config, mountPath: /app/config}
    - {name: scratch, mountPath: /app/scratch, subPath: a/b}
    - {name: dir, mountPath: /app/dir}
    - {name: file, mountPath: /app/file}
    - {name: untyped, mountPath: /app/untyped}
`

func (h host) checkPod(t *testing.T) {
	kubectl(t, reportingPod, "create", "--validate=false", "-f", "-")
	kubectl(t, "", "wait", "pod/web", "--timeout=5m", "--for=condition=Ready")
	home := "/"
	switch { // runAsUser needs root
	case h.uid != 0 && h.home == "none":
		home = "$(getent passwd $(id -u) | cut -d: -f6)"
	case h.uid != 0:
		home = "/home/user"
	}
	checks := [][2]string{
		{"umask", "0022"},
		{`test "$HOME" = "` + home + `" && echo home`, "home"},
		{"cat /app/config/deep/er/page; echo", "hello"},
		{"cat /var/run/secrets/kubernetes.io/serviceaccount/token >/dev/null && echo token", "token"},
		{"stat -c %a /app/dir /app/file /app/untyped /var/tmp/created | xargs", "755 644 755 755"},
		{"getent hosts $(uname -n) | awk '{print $2}'", "web.shop.default.svc.cluster.local"},
		{"getent hosts printer | awk '{print $1}'", "192.0.2.77"},
		{"echo $KUBERNETES_SERVICE_HOST", hostAddress},
	}
	var script, want string
	for _, check := range checks {
		script += "{ " + check[0] + "; } 2>&1\n"
		want += check[1] + "\n"
	}
	require.Equal(t, want, kubectl(t, "", "exec", "web", "--", "sh", "-c", script+"true"))
	require.Equal(t, "started\n", kubectl(t, "", "logs", "web"))
	if h.mountOptions != "" {
		kubectl(t, "", "run", "script", "--image=none", "--restart=Never", "--command", "--", noexecScript)
		kubectl(t, "", "wait", "pod/script", "--timeout=5m", "--for=jsonpath={.status.phase}=Failed")
		require.Contains(t, kubectl(t, "", "get", "pod/script", "-o", "json"), "is mounted with noexec")
	}
}

const kubeconfig = "/var/tmp/kubeconfig"

func kubectl(t *testing.T, stdin string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), filepath.Join(binDir, "kubectl"), args...)
	cmd.Dir, cmd.Env, cmd.Stdin = "/", []string{"KUBECONFIG=" + kubeconfig, "HOME=/run"}, strings.NewReader(stdin)
	out, err := cmd.CombinedOutput()
	if err != nil && args[0] == "wait" {
		t.Log(kubectl(t, "", "describe", "pods,nodes"))
	}
	require.NoError(t, err, "kubectl %s: %s", strings.Join(args, " "), out)
	return string(out)
}

// process is a running binary.
type process struct {
	t     *testing.T
	cmd   *exec.Cmd
	lines *bufio.Scanner // of its standard output
}

func (h host) run(t *testing.T, name string, args ...string) *process {
	cmd := h.command(t, name, args...)
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, h.start(cmd))
	return &process{t: t, cmd: cmd, lines: bufio.NewScanner(out)}
}

// expect reads up to a line that matches a pattern.
func (p *process) expect(pattern string) {
	p.t.Helper()
	for p.lines.Scan() {
		p.t.Log(p.lines.Text())
		if regexp.MustCompile(pattern).MatchString(p.lines.Text()) {
			return
		}
	}
	require.FailNow(p.t, "the process exited", "%s printed no line like %q", p.cmd, pattern)
}
