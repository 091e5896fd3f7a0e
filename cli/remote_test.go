package cli_test

import (
	"context"
	"crypto/rand"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
)

const aTask = "{apiVersion: farm.example.com/v1, kind: Task, metadata: {name: %s, namespace: default}, spec: {cpus: %d}}"

// grant gives a user one RBAC rule.
func grant(admin user, name, rule string) {
	admin.apply(fmt.Sprintf(`{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: %[1]s}, rules: [%[2]s]}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, metadata: {name: %[1]s}, subjects: [{kind: User, name: %[1]s}],
  roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: %[1]s}}`, name, rule))
}

func TestUnits(t *testing.T) {
	t.Parallel()
	s := startServer(t, t.TempDir(), "")
	run(t, "agent --name a --data-dir "+t.TempDir()+" "+s.do("token create agent"))
	s.apply(fmt.Sprintf(aTask+"\n---\n"+aTask, "small", 1, "large", 3))

	s.until("logs small", "one\ntwo\nthree\n")
	require.Equal(t, "two\nthree\n", s.do("logs tasks.farm.example.com/small --tail 2"))
	s.run("logs small -n other").fails(t, 1, "not found")
	require.Contains(t, run(t, "__complete logs --kubeconfig "+s.kubeconfig+" task/s").succeeds(t), "task/small\n:4")
	for _, line := range []string{"exec --kubeconfig K small ls -l", "exec task/small --kubeconfig K -n default -- ls -l"} {
		p := start(t, farm(), "input", strings.Fields(strings.Replace(line, "K", s.kubeconfig, 1))...)
		p.fails(t, 7, "")
		require.Equal(t, "[ls -l]\ninput", p.stdout.String())
	}

	s.until("explain large", "a         Insufficient cpu")
	tenant := s.newUser("tenant")
	tenant.run("explain large").fails(t, 1, "the verb explain on tasks.farm.example.com")
	grant(s.user, "tenant", "{apiGroups: [farm.example.com], resources: [tasks], verbs: [get, explain]}")
	tenant.until("explain large", "Insufficient cpu")
	require.NotContains(t, tenant.do("explain large"), "MACHINE", "the tenant cannot list boxes")
	tenant.run("drain a").fails(t, 1, "forbidden")

	run(t, "agent --name b --data-dir "+t.TempDir()+" "+s.do("token create agent"))
	s.until("status", "2 of 2 ready, 0 draining")
	require.Equal(t, "box/a is drained\n", s.do("drain a"))
	require.Contains(t, s.do("status"), "2 of 2 ready, 1 draining")
	s.do("drain box/b --force")
	s.until("explain small", "draining")
	s.do("uncordon a")
	s.until("logs small", "three\n")
	s.run("drain c").fails(t, 1, "not found")
}

func TestCredentials(t *testing.T) {
	t.Parallel()
	auditLog := filepath.Join(t.TempDir(), "audit")
	s := startServer(t, t.TempDir(), "--audit-log "+auditLog)

	for _, joiner := range []string{"agent", "member"} {
		var token adminapi.Token
		s.decode("token create "+joiner, &token)
		require.Contains(t, s.do("token list"), token.ID)
		require.NotContains(t, s.do("token list -o json"), token.Token)
		require.Equal(t, "revoked the token "+token.ID+"\n", s.do("token revoke %s", token.Token))
		require.NotContains(t, s.do("token list"), token.ID)
		s.run("token revoke %s", token.ID).fails(t, 1, "no token has the ID")
	}

	alice, backup := s.newUser("alice"), filepath.Join(t.TempDir(), "backup")
	alice.run("status").fails(t, 1, "nonResourceURLs")
	alice.run("token create agent").fails(t, 1, "create Secrets in kube-system")
	grant(s.user, "alice", `{nonResourceURLs: ["*"], verbs: ["*"]}, {apiGroups: [""], resources: [secrets], verbs: ["*"]}`)
	alice.until("token create agent", "--token")
	require.Contains(t, alice.do("status"), "Warning: cannot list the boxes")
	for _, line := range []string{
		"backup save " + backup, "backup save", "backup list", "token create member", "token revoke --all-members", "kubeconfig create bob",
		"certificate revoke bob", "certificate rotate-ca trust", "certificate rotate-key", "member move-leader",
	} {
		alice.run("%s", line).fails(t, 1, "that takes the role cluster-admin")
	}
	require.NoFileExists(t, backup)
	s.do("kubeconfig revoke alice")
	alice.run("status").fails(t, 1, "expired or revoked")

	old := s.newUser("old --group system:masters")
	old.do("certificate rotate-ca trust")
	require.Contains(t, old.do("status"), `then run "certificate rotate-ca issue"`)
	old.do("certificate rotate-ca issue")
	current := old.newUser("current --group system:masters")
	start(t, farm(), "n\n", "certificate", "rotate-ca", "retire", "--kubeconfig", current.kubeconfig).fails(t, 1, "not confirmed")
	require.Contains(t, old.do("certificate list"), "other-ca")
	start(t, farm(), "y\n", "certificate", "rotate-ca", "retire", "--kubeconfig", current.kubeconfig).succeeds(t)
	require.Equal(t, 1, old.run("status").wait().code)
	current.do("status")

	s.stop().succeeds(t)
	events := read(t, auditLog)
	require.Regexp(t, `"requestURI":"/keelson/v1/backup".*"username":"alice".*"code":403`, events)
	require.Regexp(t, `"requestURI":"/keelson/v1/kubeconfig".*"keelson.dev/user":"alice"`, events)
	require.NotContains(t, events, "PRIVATE KEY")
}

func TestBackups(t *testing.T) {
	t.Parallel()
	stored, file := t.TempDir(), filepath.Join(t.TempDir(), "backup")
	passphrase := write(t, "correct horse\n")
	s := startServer(t, t.TempDir(), "--backup-url file://"+stored)
	s.apply(fmt.Sprintf(aTask, "kept", 1))
	var saved controlplane.StoredBackup
	s.decode("backup save", &saved)
	require.Contains(t, s.do("backup list"), saved.Name)
	require.Regexp(t, `Last backup: +\w+ ago`, s.do("status"))
	s.do("backup save %s", file)
	plain := read(t, file)
	s.run("backup save %s --passphrase-file %s", file, passphrase).fails(t, 1, "not confirmed")
	require.Equal(t, plain, read(t, file))
	s.do("backup save %s --passphrase-file %s --yes", file, passphrase)
	run(t, "backup verify "+write(t, s.do("backup save -"))).succeeds(t)

	keys := filepath.Join(s.dir, "keys")
	before := strings.Fields(read(t, keys))
	s.do("certificate rotate-key")
	require.NotContains(t, read(t, keys), before[len(before)-1])
	run(t, "member verify --data-dir "+s.dir).fails(t, 1, "stop the control plane first")
	s.stop().succeeds(t)
	require.Contains(t, run(t, "member verify --data-dir "+s.dir).succeeds(t), "member-1")

	require.Contains(t, run(t, "backup list "+stored).succeeds(t), saved.Name)
	run(t, "backup list "+stored+"/absent").fails(t, 1, "no such file")
	run(t, "backup verify "+file).fails(t, 1, "passphrase")
	run(t, "backup verify "+write(t, read(t, filepath.Join(stored, saved.Name))[:saved.Bytes-9])).fails(t, 1, "verify")
	run(t, "backup restore "+file+" --passphrase-file "+passphrase+" --data-dir "+s.dir).fails(t, 1, "not empty")

	app := farm()
	app.BackupStorages = map[string]func(context.Context, string) (controlplane.BackupStorage, error){
		"vault": func(_ context.Context, url string) (controlplane.BackupStorage, error) {
			if url != "vault://bucket/prefix?region=x" {
				return nil, errors.New("unknown URL " + url)
			}
			return controlplane.BackupDir(stored), nil
		},
	}
	restored := t.TempDir()
	start(t, app, "", "backup", "restore", "vault://bucket/prefix/"+saved.Name+"?region=x", "--data-dir", restored).succeeds(t)
	for _, again := range []*server{
		startServer(t, s.dir, ""), startServer(t, restored, ""), startServer(t, t.TempDir(), "--restore-if-empty --backup-dir "+stored),
	} {
		s.until("explain kept --server https://"+again.address, "It waits")
	}
}

func TestBrokenDownloadKeepsTheOldBackup(t *testing.T) {
	t.Parallel()
	broken := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write(make([]byte, 1<<16))
		panic(http.ErrAbortHandler)
	}))
	defer broken.Close()
	u := user{t, filepath.Join(t.TempDir(), "kubeconfig")}
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: broken.Certificate().Raw})
	require.NoError(t, https.Kubeconfig{Server: broken.URL, CAData: ca, Token: "x"}.Write(u.kubeconfig))
	file := write(t, "old")
	u.run("backup save %s", file).fails(t, 1, "exists, and will be replaced")
	u.run("backup save %s --yes", file).fails(t, 1, "the backup is incomplete")
	require.Equal(t, "old", read(t, file))
	left, err := os.ReadDir(filepath.Dir(file))
	require.NoError(t, err)
	require.Len(t, left, 1)
}

func TestMembers(t *testing.T) {
	t.Parallel()
	one := startServer(t, t.TempDir(), "")
	require.Contains(t, one.do("member list"), "member-1")
	one.run("member wait member-1").fails(t, 1, "it takes three members")
	one.run("member move-leader").fails(t, 1, "no other healthy voter")
	flags := one.do("token create member")
	two, three := startServer(t, t.TempDir(), "--name two "+flags), startServer(t, t.TempDir(), "--name three "+flags)
	one.apply(fmt.Sprintf(aTask, "kept", 1))
	for _, s := range []*server{one, two, three} {
		s.until("explain kept", "It waits")
	}

	two.until("status", "would found a second cluster if they lost their data directory: member-1\n")

	three.run("member move-leader four").fails(t, 1, "want one of member-1, three, two")
	three.until("member move-leader two", "two is the leader")
	var members adminapi.List[adminapi.Member]
	two.decode("member list", &members)
	require.True(t, members.Items[2].Leader, "%+v", members)

	two.do("member wait three")
	three.stop().succeeds(t)
	status := two.run("status")
	status.fails(t, 1, "")
	require.Contains(t, status.stdout.String(), `run "member remove three"`)
	two.run("member remove member-1 --yes").fails(t, 1, "no quorum")

	// A member that is off rotates its key when it is back.
	keys := read(t, filepath.Join(three.dir, "keys"))
	rotation := two.run("certificate rotate-key")
	rotation.await(t, "waiting for three\n")
	three = startServer(t, three.dir, "--listen "+three.address)
	require.Equal(t, 3, strings.Count(rotation.succeeds(t), "now uses only the key"))
	require.NotEqual(t, keys, read(t, filepath.Join(three.dir, "keys")))

	two.run("member remove three").fails(t, 1, "not confirmed")
	two.until("member remove three -y", "removed three")
	one.stop()
	two.until("status", `run "member recover"`)
	two.stop()
	run(t, "member recover --data-dir "+two.dir).fails(t, 1, "not confirmed")
	run(t, "member recover --yes --data-dir "+two.dir).succeeds(t)
	two = startServer(t, two.dir, "")
	two.until("explain kept", "It waits")
}

func TestStatusAdvises(t *testing.T) {
	t.Parallel()
	backups := filepath.Join(t.TempDir(), "backups")
	s := startServer(t, t.TempDir(), "--storage-quota 4Mi --backup-dir "+backups)
	s.do("backup save")
	require.NotContains(t, s.do("status"), "To do")

	require.NoError(t, os.Rename(backups, backups+".away"))
	require.NoError(t, os.WriteFile(backups, nil, 0o600))
	s.until("status", "Problem: cannot list the backups")
	s.run("backup save").fails(t, 1, "not a directory")

	configMaps := client.For(s.client(), kind.ConfigMap)
	for i, err := 0, error(nil); err == nil; i++ {
		m := kind.ConfigMap.New()
		m.Namespace, m.Name, m.Data = "default", fmt.Sprint("large-", i), map[string]string{"k": strings.Repeat(rand.Text(), 4000)}
		_, err = configMaps.Create(t.Context(), m)
	}
	s.until("status", "a larger --storage-quota")
	s.run("status").fails(t, 1, "")
}
