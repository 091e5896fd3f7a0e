package manual_test

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
)

// The methods in this file are the steps of TestProduction, in its order. Each follows a part of the guide, and checks the result.

func (s *site) install() *visitors {
	s.run("version=$PWD/release")
	s.follow("Prepare", "Start the members", "Join the other members", "Start the agents and an app", "Start the gateways",
		"Scrape the metrics", "Give Prometheus a certificate", "Ship the logs")
	s.requireBackups()
	s.requireDelegation()
	users := newVisitors(s)
	s.requireUnitLog(users)

	// From here until its renewal, the reader's certificate is about to expire. The alert for that takes a few scrapes.
	s.run("./apps kubeconfig create admin --group system:masters --ttl 29d --file admin.kubeconfig")
	return users
}

func (s *site) upgrade(users *visitors) {
	s.run(`cp apps released && version=$CHECKOUT`)
	stop := users.keepVisiting()
	s.follow("Upgrade")
	for host, service := range s.services { // which must neither stop nor restart
		s.run(fmt.Sprintf("ssh %s 'kill -HUP %s'", host, mainPID(service)))
	}
	s.run("./apps backup verify before-upgrade.backup --passphrase-file backup-passphrase")
	stop()

	s.run("! cmp apps released")
	s.requireInstalled()
	s.requireNoFailures()
	s.requireAccessLog()
}

// requireAccessLog finds a request in its gateway's journal.
func (s *site) requireAccessLog() {
	s.run("curl -fsS --cacert tls.crt --connect-to ::gateway-1: -H 'X-Request-Id: marker' https://hello.default.apps.example.com")
	s.await(func(t *assert.CollectT) {
		require.Contains(t, s.output("ssh gateway-1 journalctl -u apps-gateway -o cat --grep marker || true"), `"requestID":"marker"`)
	})
}

// requireNoFailures checks that the cluster has never listed a failure, so the reader need not silence the alert for those.
func (s *site) requireNoFailures() {
	var status struct{ List adminapi.ProblemList }
	require.NoError(s.t, json.Unmarshal([]byte(s.output("./apps status -o json")), &status))
	for _, p := range slices.Concat(status.List.Current, status.List.Ended) {
		s.t.Logf("listed: %+v", p)
		if p.Cause != "MemberUnhealthy" { // which is correct if a restart takes 15 seconds, as it can on a busy machine
			assert.NotEqual(s.t, adminapi.Failure, p.Severity, "%s: %s", p.Cause, p.Message)
		}
	}
}

// openDashboard sends the requests that the reader's tunnel would.
func (s *site) openDashboard() {
	token := strings.TrimSpace(s.follow("Open the dashboard"))
	const get = `ssh member-2 "curl -sS --include --header 'Authorization: Bearer %s' http://127.0.0.1:8080/"`
	require.Contains(s.t, s.output(fmt.Sprintf(get, token)), "HTTP/1.1 200")
	require.Contains(s.t, s.output(fmt.Sprintf(get, "wrong")), "HTTP/1.1 401")
}

func (s *site) rehearseRestore() {
	// This stands for the reader's copy of a scheduled backup.
	s.run("./apps backup save --server https://member-2:6443")
	s.run(`ssh member-2 'cat "$(ls -t /var/lib/apps-backups/*.backup* | head -n 1)"' >latest.backup`)

	require.Regexp(s.t, `(?m)^default +hello `, s.follow("Rehearse a restore"))
	left, err := filepath.Glob(s.machines["spare"].path("/var/lib/apps*"))
	require.NoError(s.t, err)
	require.Empty(s.t, left)
}

func (s *site) renewCredentials() {
	const key = "ssh monitor cat /etc/prometheus/client-key.pem | sha256sum"
	before := s.output(key)
	s.run("rm admin.kubeconfig") // which is as good as an expired one
	s.follow("Renew your credentials", "Give Prometheus a certificate")
	require.NotEqual(s.t, before, s.output(key))

	renewed, err := https.LoadKubeconfig(filepath.Join(s.dir, "admin.kubeconfig"))
	require.NoError(s.t, err)
	certificate, err := tls.X509KeyPair(renewed.CertData, renewed.KeyData)
	require.NoError(s.t, err)
	require.Greater(s.t, certificate.Leaf.NotAfter.Sub(certificate.Leaf.NotBefore), 360*24*time.Hour)
}

// restore runs only at night, because the first member must wait a minute before its restart. The setting is a variable since the test
// runs in a child process, which gets no flags.
func (s *site) restore(users *visitors) {
	if os.Getenv("KEELSON_TEST_RESTORE") == "" {
		delete(s.unfollowed, "Restore")
		return
	}
	s.run("./apps apply -f - <<<'{apiVersion: v1, kind: Namespace, metadata: {name: after-the-backup}}'")
	s.follow("Restore", "Join the other members")
	require.NotContains(s.t, s.output("./apps get namespaces"), "after-the-backup")
	s.awaitHealth(users)
}

// replaceMember cuts the power of the member that has issued the first kubeconfig, and has the first address of control-plane.
func (s *site) replaceMember() {
	s.run("./apps member wait member-1")
	s.run("ip link set member-1 down") // first, or the dying machine would still accept and close connections
	require.NoError(s.t, syscall.Kill(s.machines["member-1"].pid, syscall.SIGKILL))
	delete(s.machines, "member-1")
	delete(s.services, "member-1")
	s.t.Log(s.output("time ./apps member list"))

	s.nameControlPlane("member-4", "member-2", "member-3")
	s.follow("Replace a member")
	s.services["member-4"] = "apps-server"
	members := s.output("./apps member list")
	require.Regexp(s.t, `(?m)^member-4 .* (voter|leader) `, members)
	require.NotContains(s.t, members, "member-1")
}

func (s *site) replaceAgent(users *visitors) {
	s.awaitHealth(users)
	stop := users.keepVisiting()
	s.follow("Replace a machine")
	stop()

	delete(s.services, "agent-1")
	s.services["agent-3"] = "apps-agent"
	require.Regexp(s.t, `^\S+/agent-2\n\S+/agent-3\n$`, s.output("./apps get machines -o name"))
}

func (s *site) rollBack(users *visitors) {
	s.run("version=$PWD/release")
	stop := users.keepVisiting()
	s.follow("Roll back")
	stop()

	s.run("cmp apps released")
	s.requireInstalled()
}

// awaitHealth waits until status reports no failure, and each gateway serves the app.
func (s *site) awaitHealth(users *visitors) {
	s.await(func(t *assert.CollectT) {
		require.NotContains(t, s.output("./apps status || echo unhealthy status"), "unhealthy status")
		for _, host := range []string{"gateway-1", "gateway-2"} {
			const get = "curl -sS --cacert tls.crt --connect-to ::%s: https://hello.default.apps.example.com || true"
			require.Regexp(t, "^(one|two)\n$", s.output(fmt.Sprintf(get, host)))
		}
		require.NoError(t, users.visit(users.keeping, "/"))
	})
}
