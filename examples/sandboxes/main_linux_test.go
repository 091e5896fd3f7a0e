package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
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

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/proxy/proxytest"
)

const domain = "sandboxes.test"

// member is a server with its gateway.
type member struct {
	t                        *testing.T
	process                  *exec.Cmd
	api, gateway, kubeconfig string
}

// startMember also returns the flags with which agents join.
func startMember(t *testing.T, index int, join []string) (*member, []string) {
	return startMemberAt(t, fmt.Sprint(serverIP, ":", 6443+index), fmt.Sprint(serverIP, ":", 8080+index), join)
}

func startMemberAt(t *testing.T, api, gateway string, join []string) (*member, []string) {
	dir := t.TempDir()
	m := &member{t: t, api: api, gateway: gateway, kubeconfig: filepath.Join(dir, "kubeconfig")}
	args := []string{"server", "--listen", m.api, "--gateway", m.gateway, "--domain", domain}
	args = append(args, "--data-dir", dir, "--kubeconfig", m.kubeconfig)
	m.process = here().program(t, append(args, join...)...)
	stdout, err := m.process.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, m.process.Start())
	_, err = bufio.NewReader(stdout).ReadString('\n') // the server is ready
	require.NoError(t, err)
	return m, strings.Fields(m.run("token", "create", "agent"))
}

func (m *member) run(args ...string) string {
	m.t.Helper()
	out, err := here().program(m.t, append(args, "--kubeconfig", m.kubeconfig)...).Output()
	require.NoError(m.t, err)
	return strings.TrimSpace(string(out))
}

// request sends a tenant's request to the member's gateway, and returns the status and the body, or the error.
func (m *member) request(token, method, target string) string {
	ctx, cancel := context.WithTimeout(m.t.Context(), time.Minute)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, method, target, nil)
	if err != nil {
		return err.Error()
	}
	r.URL.Host = m.gateway
	r.Header.Set("Authorization", "Bearer "+token)
	response, err := new(http.Transport).RoundTrip(r)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body) // the comparison shows an error
	return fmt.Sprint(response.StatusCode, " ", strings.TrimSpace(string(body)))
}

// retry repeats a request while it gets 503, as a tenant would.
func (m *member) retry(token, method, target string) (response string) {
	m.t.Helper()
	require.EventuallyWithT(m.t, func(c *assert.CollectT) {
		response = m.request(token, method, target)
		require.NotRegexp(c, "^503", response)
	}, 3*time.Minute, 200*time.Millisecond)
	return response
}

func (m *member) claim(token, id string) string {
	m.t.Helper()
	response := m.retry(token, http.MethodPut, "http://"+domain+"/pools/python/claims/"+id)
	address, ok := strings.CutPrefix(response, "200 ")
	require.True(m.t, ok, response)
	return address
}

func nameOf(t *testing.T, address string) string {
	u, err := url.Parse(address)
	require.NoError(t, err)
	return strings.TrimSuffix(u.Host, "."+domain)
}

func (m *member) awaitSleep(address string) {
	m.t.Helper()
	cfg, err := https.LoadKubeconfig(m.kubeconfig)
	require.NoError(m.t, err)
	c, err := https.New(cfg)
	require.NoError(m.t, err)
	defer c.Close()
	name := nameOf(m.t, address)
	require.EventuallyWithT(m.t, func(collect *assert.CollectT) {
		s, err := client.For(c, sandboxes).Get(m.t.Context(), namespace, name)
		require.NoError(collect, err)
		require.True(collect, s.Status.Asleep(), "%+v", s.Status)
	}, 3*time.Minute, 200*time.Millisecond)
}

// poolFile returns pool.yaml with the test binary in place of Python.
func poolFile(t *testing.T) string {
	manifest, err := os.ReadFile("pool.yaml")
	require.NoError(t, err)
	self, err := os.Executable()
	require.NoError(t, err)
	changes := strings.NewReplacer("exec python3", "exec env "+asSandbox+"=1 "+self, "idleSeconds: 10", "idleSeconds: 2")
	text := changes.Replace(string(manifest))
	file := filepath.Join(t.TempDir(), "pool.yaml")
	require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
	return file
}

// splitLeader returns the member that leads, and the others.
func splitLeader(t *testing.T, members []*member) (leader *member, others []*member) {
	list := members[0].run("member", "list")
	for _, m := range members {
		for line := range strings.Lines(list) {
			if strings.Contains(line, m.api) && strings.Contains(line, "leader") {
				leader = m
			}
		}
		if leader != m {
			others = append(others, m)
		}
	}
	require.NotNil(t, leader, list)
	return leader, others
}

func TestSandboxesBehindNAT(t *testing.T) {
	testenv.Long(t)
	proxytest.InNamespace(t, func(t *testing.T) {
		testenv.NeedNftables(t)
		here().shell(t, internet)
		var members []*member
		var forMembers, forAgents []string
		for i := range 3 {
			var m *member
			m, forAgents = startMember(t, i, forMembers)
			members, forMembers = append(members, m), strings.Fields(m.run("token", "create", "member"))
		}
		for i := range 2 {
			args := []string{"agent", "--name", fmt.Sprint("m", i), "--slots", "2", "--data-dir", t.TempDir()}
			cmd := behindNAT(t, fmt.Sprint("198.51.100.", i+1)).program(t, append(args, forAgents...)...)
			cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // so that it stops its sandboxes
			cmd.WaitDelay = 30 * time.Second
			require.NoError(t, cmd.Start())
		}
		first := members[0]
		first.run("apply", "-f", poolFile(t))
		alice, bob := first.run("invite", "alice"), first.run("invite", "bob")

		t.Log("each tenant reaches its own sandbox through every member, and no other")
		hers, his := first.claim(alice, "work"), first.claim(bob, "work")
		require.NotEqual(t, hers, his)
		require.Equal(t, "200 hers", first.retry(alice, http.MethodPost, hers+"?note=hers"))
		require.Equal(t, "200 his", first.retry(bob, http.MethodPost, his+"?note=his"))
		for _, m := range members {
			require.Equal(t, hers, m.claim(alice, "work"))
			require.Equal(t, "200 hers", m.retry(alice, http.MethodGet, hers))
			require.Equal(t, "404 Not Found", m.retry(bob, http.MethodGet, hers))
			require.Equal(t, "404 Not Found", m.retry(bob, http.MethodDelete, "http://"+domain+"/sandboxes/"+nameOf(t, hers)))
			require.Equal(t, "401 Unauthorized", m.retry("guess", http.MethodGet, hers))
		}

		t.Log("a sandbox sleeps, and wakes with its files after the leader was killed")
		first.awaitSleep(hers)
		require.Contains(t, first.run("get", "sandboxes"), "Asleep")
		leader, others := splitLeader(t, members)
		require.NoError(t, leader.process.Process.Kill())
		require.Equal(t, "200 hers", others[0].retry(alice, http.MethodGet, hers))
		require.Equal(t, "200 his", others[1].retry(bob, http.MethodGet, his))

		t.Log("sleep and claims keep working, and the pool refills")
		others[0].awaitSleep(hers)
		others[0].awaitSleep(his)
		for _, id := range []string{"a", "b", "c"} {
			require.Equal(t, "200 ", others[1].retry(bob, http.MethodGet, others[0].claim(bob, id)))
		}
		require.Equal(t, "200 hers", others[1].retry(alice, http.MethodGet, hers))
		require.Equal(t, "200 deleted", others[1].retry(alice, http.MethodDelete, "http://"+domain+"/sandboxes/"+nameOf(t, hers)))
	})
}
