package manual_test

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/proxy/proxytest"
)

const deployDir = "../../../examples/apps/deploy"

var (
	commandBlock = regexp.MustCompile("(?ms)^```sh\n(.*?)^```$")
	subheading   = regexp.MustCompile(`(?m)^##+ `)
	unitLogPath  = regexp.MustCompile("`(/var/lib/[^`]*/log\\.N)`")
)

func TestProductionUnitFiles(t *testing.T) {
	testenv.Need(t, "systemd", "systemd-analyze", "--version")
	self, err := os.Executable()
	require.NoError(t, err)
	paths, err := filepath.Glob(deployDir + "/*.service")
	require.NoError(t, err)
	require.NotEmpty(t, paths)
	for _, path := range paths {
		name := filepath.Base(path)
		verify := func(text string) string {
			unit := filepath.Join(t.TempDir(), name)
			require.NoError(t, os.WriteFile(unit, []byte(strings.ReplaceAll(text, "/usr/local/bin/apps", self)), 0o644))
			out, err := exec.CommandContext(t.Context(), "systemd-analyze", "verify", unit).CombinedOutput()
			require.NoError(t, err, "%s", out)
			return string(out)
		}
		// A wrong setting is only a warning, and the machine's own units may have some.
		require.NotContains(t, verify(readFile(t, path)), name)
		require.Contains(t, verify(strings.Replace(readFile(t, path), "Restart=always", "Restart=often", 1)), name)
	}
}

// TestProduction enters the commands of docs/production.md, for machines on which systemd runs the unit files. It installs the last
// release, upgrades that to the checkout, and rolls back at the end, so that the other operations run on the checkout.
func TestProduction(t *testing.T) {
	testenv.Long(t)
	cgroups := needMachines(t)
	testenv.Need(t, "Prometheus", "prometheus", "--version")
	testenv.Need(t, "rsyslog", "rsyslogd", "-v")
	testenv.Need(t, "Python", "/usr/bin/python3", "--version")
	proxytest.InNamespace(t, func(t *testing.T) {
		s := newSite(t, cgroups)
		users := s.install()
		s.upgrade(users)
		s.openDashboard()
		s.rehearseRestore()
		s.requireMonitored()
		s.renewCredentials()
		s.restore(users)
		s.replaceMember()
		s.replaceAgent(users)
		s.rollBack(users)
		s.requireScraped()
		require.Empty(t, slices.Collect(maps.Keys(s.unfollowed)), "sections with commands that the test does not enter")
	})
}

// site has the machines of the guide, and the reader's shell.
type site struct {
	*shell
	page       string
	sections   map[string][]string // the blocks of commands below each heading
	unfollowed map[string][]string // the sections that follow has not been given yet

	machines map[string]machine
	services map[string]string // the service of the application on each machine that is in use
	syslog   string            // the file with all that the server logs has received
}

// mainPID returns shell code for the process ID of a service.
func mainPID(service string) string {
	return "$(systemctl show --value --property MainPID " + service + ")"
}

// newSite provides what the guide lists as needed.
func newSite(t *testing.T, cgroups string) *site {
	s := &site{shell: startShell(t), page: readFile(t, "../../../docs/production.md"), services: map[string]string{
		"member-1": "apps-server", "member-2": "apps-server", "member-3": "apps-server",
		"agent-1": "apps-agent", "agent-2": "apps-agent",
		"gateway-1": "apps-gateway", "gateway-2": "apps-gateway",
	}}
	s.sections = commandsByHeading(s.page)
	s.unfollowed = maps.Clone(s.sections)

	hosts := append(slices.Sorted(maps.Keys(s.services)), "monitor", "spare", "member-4", "agent-3")
	s.machines = bootMachines(s.shell, cgroups, "logs", hosts...)
	t.Cleanup(s.showJournals)
	s.nameControlPlane("member-1", "member-2", "member-3")

	// The reader checks out a version, and the test sets $version to its directory. The release is compiled with today's dependencies:
	// that is what its users get, and those are compiled already. go list adds the modules that only the release needs.
	s.run(`mkdir release && git -C "$CHECKOUT" archive "$(tail -n 1 "$CHECKOUT/.ci/released")" | tar -x --no-same-owner -C release &&
		cp "$CHECKOUT"/go.{mod,sum} release && go -C release list -mod=mod -deps ./examples/apps >/dev/null`)
	s.run(`ln -s "$CHECKOUT/docs" "$CHECKOUT/examples" .
		go() (umask 022 && command go -C "$version" "$1" "$2" "$PWD/$3" "${@:4}") # go build -o FILE PACKAGE
		sleep() { :; } # the visitors notice at once that a gateway is back
		export no_proxy='*'`)

	s.run("ssh monitor 'id prometheus || useradd --system prometheus; mkdir -p /etc/prometheus'")
	const prometheus = "prometheus --config.file /etc/prometheus/prometheus.yml --storage.tsdb.path /tmp/data"
	s.addService("monitor", "prometheus", "prometheus", prometheus)
	for _, host := range []string{"agent-1", "agent-2", "agent-3"} {
		s.addService(host, "rsyslog", "root", "rsyslogd -n -iNONE -f /etc/rsyslog.d/apps.conf")
	}
	s.serveSyslog()
	return s
}

// nameControlPlane stands for an update of the DNS name that has the members' addresses.
func (s *site) nameControlPlane(members ...string) {
	// The file is mounted on /etc/hosts, so it is rewritten in place.
	path := filepath.Join(s.dir, "hosts")
	hosts := regexp.MustCompile(`(?m)^.* control-plane\n`).ReplaceAllString(readFile(s.t, path), "")
	for _, name := range members {
		hosts += s.machines[name].address + " control-plane\n"
	}
	require.NoError(s.t, os.WriteFile(path, []byte(hosts), 0o644))
	for _, m := range s.machines {
		require.NoError(s.t, os.WriteFile(m.path("/etc/hosts"), []byte(hosts), 0o644))
	}
}

// addService stands for the installation of a package, whose program it copies from the host.
func (s *site) addService(host, name, user, command string) {
	program, _, _ := strings.Cut(command, " ")
	s.run(fmt.Sprintf(`ssh %s install /dev/stdin /usr/local/bin/%s <"$(command -v %[2]s)"`, host, program))
	unit := fmt.Sprintf("[Service]\nUser=%s\nExecStart=/usr/local/bin/%s\n", user, command)
	require.NoError(s.t, os.WriteFile(s.machines[host].path("/etc/systemd/system/"+name+".service"), []byte(unit), 0o644))
}

func (s *site) serveSyslog() {
	listener, err := net.Listen("tcp", testAddress+":514")
	require.NoError(s.t, err)
	file, err := os.Create(filepath.Join(s.t.TempDir(), "syslog"))
	require.NoError(s.t, err)
	s.syslog = file.Name()
	var serving sync.WaitGroup
	serving.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			context.AfterFunc(s.t.Context(), func() { _ = conn.Close() })
			serving.Go(func() {
				for lines := bufio.NewScanner(conn); lines.Scan(); {
					fmt.Fprintln(file, lines.Text())
				}
			})
		}
	})
	s.t.Cleanup(func() {
		assert.NoError(s.t, listener.Close())
		serving.Wait()
		assert.NoError(s.t, file.Close())
	})
}

func (s *site) showJournals() {
	if !s.t.Failed() {
		return
	}
	for name, m := range s.machines {
		out, err := exec.Command("journalctl", "--directory", m.path("/run/log/journal"), "--lines", "60").CombinedOutput()
		s.t.Logf("the journal of %s (%v):\n%s", name, err, out)
	}
}

// commandsByHeading returns the blocks of commands in each section of a page that has any.
func commandsByHeading(page string) map[string][]string {
	sections := map[string][]string{}
	for _, section := range subheading.Split(page, -1) {
		title, _, _ := strings.Cut(section, "\n")
		for _, block := range commandBlock.FindAllStringSubmatch(section, -1) {
			sections[title] = append(sections[title], block[1])
		}
	}
	return sections
}

// follow enters the commands of sections of the guide, and requires each to succeed, also within a loop or a pipeline. It returns what
// they have printed.
func (s *site) follow(headings ...string) (printed string) {
	const failed = "a command has failed"
	s.run(`set -E -o pipefail; trap 'echo "` + failed + `: $BASH_COMMAND" >&2' ERR`)
	for _, title := range headings {
		require.Contains(s.t, s.sections, title)
		delete(s.unfollowed, title)
		for _, block := range s.sections[title] {
			began := time.Now()
			output := s.output(block)
			s.t.Logf("%s, in %s:\n%s%s", title, time.Since(began).Round(time.Second), block, output)
			require.NotContains(s.t, output, failed)
			printed += output
		}
	}
	return printed
}

func (s *site) output(command string) string { return readFile(s.t, s.run(command)) }

// askPrometheus decodes the data that a path of its API returns.
func (s *site) askPrometheus(t require.TestingT, path string, data any) {
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Get("http://" + s.machines["monitor"].address + ":9090/api/v1/" + path)
	require.NoError(t, err)
	defer response.Body.Close()
	require.Equal(t, http.StatusOK, response.StatusCode)
	require.NoError(t, json.NewDecoder(response.Body).Decode(&struct{ Data any }{Data: data}))
}

// instances returns the machines whose series an expression selects.
func (s *site) instances(t require.TestingT, expression string) (hosts []string) {
	var data struct {
		Result []struct{ Metric struct{ Instance string } }
	}
	s.askPrometheus(t, "query?query="+url.QueryEscape(expression), &data)
	for _, series := range data.Result {
		host, _, _ := strings.Cut(series.Metric.Instance, ":")
		hosts = append(hosts, host)
	}
	return hosts
}

// requireMonitored expects the shell's kubeconfig to be about to expire.
func (s *site) requireMonitored() {
	rules := readFile(s.t, "../../../docs/alerts.yml") + readFile(s.t, deployDir+"/scrape-alerts.yml")
	s.await(func(t *assert.CollectT) {
		require.ElementsMatch(t, slices.Collect(maps.Keys(s.services)), s.instances(t, "up == 1"))
		require.Empty(t, s.instances(t, "up == 0"))
		require.NotEmpty(t, s.instances(t, "keelson_agents"))
		require.NotEmpty(t, s.instances(t, `keelson_gateway_requests_total{source="unit"}`))
		s.run("./apps get machines || true") // the alert needs a request between two scrapes
		require.NotEmpty(t, s.instances(t, `ALERTS{alertname="ClientCertificateExpiring", alertstate="firing"}`))

		var data struct {
			Groups []struct {
				Rules []struct{ Health string }
			}
		}
		s.askPrometheus(t, "rules", &data)
		var health []string
		for _, group := range data.Groups {
			for _, rule := range group.Rules {
				health = append(health, rule.Health)
			}
		}
		require.Equal(t, slices.Repeat([]string{"ok"}, strings.Count(rules, "- alert: ")), health)
	})
}

// requireScraped checks the targets themselves, since the series of replaced machines outlast a restart of Prometheus.
func (s *site) requireScraped() {
	s.await(func(t *assert.CollectT) {
		var data struct {
			ActiveTargets []struct {
				Labels struct{ Instance string }
				Health string
			}
		}
		s.askPrometheus(t, "targets", &data)
		var hosts []string
		for _, target := range data.ActiveTargets {
			host, _, _ := strings.Cut(target.Labels.Instance, ":")
			require.Equal(t, "up", target.Health, host)
			hosts = append(hosts, host)
		}
		require.ElementsMatch(t, slices.Collect(maps.Keys(s.services)), hosts)
	})
}

// requireUnitLog finds the line that a unit logs for a request, at the path that the page gives and on the syslog server.
func (s *site) requireUnitLog(users *visitors) {
	documented := unitLogPath.FindStringSubmatch(s.page)
	require.NotNil(s.t, documented)
	pattern := strings.NewReplacer("RESOURCE", "instances.apps.example.com", "FENCE", "*", "log.N", "log.0").Replace(documented[1])
	const line = `"GET /?marker HTTP/1.1" 200`
	s.await(func(t *assert.CollectT) {
		require.NoError(t, users.visit(users.keeping, "/?marker")) // each time, or the unit could fall asleep
		var list struct {
			Items []metav1.PartialObjectMetadata
		}
		require.NoError(t, json.Unmarshal([]byte(s.output("./apps get instances -o json || true")), &list))
		var found []string
		for _, unit := range list.Items {
			for _, host := range []string{"agent-1", "agent-2"} {
				m := s.machines[host]
				paths, err := filepath.Glob(m.path(strings.Replace(pattern, "UID", string(unit.UID), 1)))
				require.NoError(t, err)
				for _, path := range paths {
					if strings.Contains(readFile(t, path), line) {
						found = append(found, regexp.QuoteMeta(strings.TrimPrefix(path, m.path(""))))
					}
				}
			}
		}
		require.NotEmpty(t, found)
		require.Regexp(t, "("+strings.Join(found, "|")+") .*"+regexp.QuoteMeta(line), readFile(t, s.syslog))
	})
}

// requireBackups finds a scheduled backup of each member, which only the passphrase opens.
func (s *site) requireBackups() {
	for _, host := range []string{"member-1", "member-2", "member-3"} {
		var backups []string
		s.await(func(t *assert.CollectT) {
			backups, _ = filepath.Glob(s.machines[host].path("/var/lib/apps-backups/*.backup*")) // the pattern is valid
			require.NotEmpty(t, backups, host)
		})
		s.run("./apps backup verify --passphrase-file backup-passphrase " + backups[0])
		s.run("! ./apps backup verify " + backups[0])
	}
}

// requireDelegation creates a cgroup as the agent would, under the restrictions of its unit file.
func (s *site) requireDelegation() {
	const mkdir = "setpriv --reuid apps-agent mkdir /sys/fs/cgroup/system.slice/apps-agent.service/probe"
	s.run(fmt.Sprintf("ssh agent-1 'nsenter --mount --target %s %s'", mainPID("apps-agent"), mkdir))
}

// requireInstalled checks that each service runs the installed file as its own user, and has never crashed or been killed.
func (s *site) requireInstalled() {
	for host, service := range s.services {
		s.run(fmt.Sprintf("ssh %s cmp - /usr/local/bin/apps <apps", host))
		process := "/proc/" + mainPID(service)
		require.Equal(s.t, "/usr/local/bin/apps\n", s.output(fmt.Sprintf("ssh %s 'readlink %s/exe'", host, process)), host)
		require.Equal(s.t, service+"\n", s.output(fmt.Sprintf("ssh %s 'stat -c %%U %s'", host, process)), host)
		journal := s.output("ssh " + host + " journalctl --identifier systemd")
		require.Contains(s.t, journal, "Stopped "+service)
		require.NotContains(s.t, journal, "Failed with result")
		require.NotContains(s.t, journal, "Scheduled restart")
	}
}
