package https_test

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	clientcmdv1 "k8s.io/client-go/tools/clientcmd/api/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/yamlfile"
	"github.com/keelson-dev/keelson/internal/yamlfile/yamlfiletest"
)

const plainKubeconfig = `current-context: x
contexts:
- {name: x, context: {cluster: c, user: u}}
clusters:
- {name: c, cluster: {server: "https://api"}}
users:
- name: u
  user: {token: t}
`

// withField returns plainKubeconfig with a value at a path, in the first item of each list.
func withField(t *testing.T, path string, value any) string {
	var root map[string]any
	require.NoError(t, yamlfile.Unmarshal([]byte(plainKubeconfig), &root))
	names := strings.Split(path, ".")
	object := root
	for _, name := range names[:len(names)-1] {
		if object[name] == nil {
			object[name] = map[string]any{}
		}
		next := object[name]
		if list, ok := next.([]any); ok {
			next = list[0]
		}
		object = next.(map[string]any)
	}
	object[names[len(names)-1]] = value
	data, err := json.Marshal(root)
	require.NoError(t, err)
	return string(data)
}

func writeKubeconfig(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "config")
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	require.NoError(t, os.WriteFile(filepath.Join(filepath.Dir(path), "other"), []byte("other"), 0o600))
	return path
}

func TestEveryKubeconfigFieldIsObeyedOrRejected(t *testing.T) {
	const base64 = "b3RoZXI="
	extensions := []any{map[string]any{"name": "minikube", "extension": map[string]any{"version": "v1"}}}
	obeyed := map[string]any{
		"clusters.cluster.server": "https://other", "clusters.cluster.tls-server-name": "other",
		"clusters.cluster.insecure-skip-tls-verify": true, "clusters.cluster.disable-compression": true,
		"clusters.cluster.certificate-authority": "other", "clusters.cluster.certificate-authority-data": base64,
		"users.user.client-certificate": "other", "users.user.client-certificate-data": base64,
		"users.user.client-key": "other", "users.user.client-key-data": base64,
		"users.user.token": "other", "users.user.tokenFile": "other",
		"users.user.as": "other", "users.user.as-uid": "other", "users.user.as-groups": []string{"other"},
		"users.user.as-user-extra": map[string][]string{"a": {"b"}},
	}
	selectors := []string{
		"current-context", "contexts.name", "contexts.context.cluster", "contexts.context.user", "clusters.name", "users.name",
	}
	rejected := map[string]any{
		"apiVersion": "v2", "kind": "Pod", "clusters.cluster.proxy-url": "https://other",
		"users.user.username": "other", "users.user.password": "other",
		"users.user.exec": map[string]any{"command": "other"}, "users.user.auth-provider": map[string]any{"name": "other"},
	}
	forOtherTools := map[string]any{
		"preferences.colors": true, "contexts.context.namespace": "other", "extensions": extensions, "preferences.extensions": extensions,
		"clusters.cluster.extensions": extensions, "contexts.context.extensions": extensions, "users.user.extensions": extensions,
		"clusters.cluster.min-connection-pool-size": 4,
	}

	known := slices.Clone(selectors)
	for _, fields := range []map[string]any{obeyed, rejected, forOtherTools} {
		known = slices.AppendSeq(known, maps.Keys(fields))
	}
	for _, field := range yamlfiletest.Fields[clientcmdv1.Config]() {
		covered := slices.ContainsFunc(known, func(path string) bool { return strings.HasPrefix(field+".", path+".") })
		require.True(t, covered, "client-go has the field %s: obey or reject it", field)
	}

	plain, err := https.LoadKubeconfig(writeKubeconfig(t, plainKubeconfig))
	require.NoError(t, err)
	for field, value := range obeyed {
		got, err := https.LoadKubeconfig(writeKubeconfig(t, withField(t, field, value)))
		require.NoError(t, err, field)
		require.NotEqual(t, plain, got, field)
	}
	for field, value := range forOtherTools {
		got, err := https.LoadKubeconfig(writeKubeconfig(t, withField(t, field, value)))
		require.NoError(t, err, field)
		require.Equal(t, plain, got, field)
	}
	for _, field := range selectors {
		_, err := https.LoadKubeconfig(writeKubeconfig(t, withField(t, field, "other")))
		require.ErrorContains(t, err, "not among the file's", field)
	}
	for field, value := range rejected {
		path := writeKubeconfig(t, withField(t, field, value))
		_, err := https.LoadKubeconfig(path)
		require.ErrorContains(t, err, path)
		require.ErrorContains(t, err, field[strings.LastIndex(field, ".")+1:])
	}
}

func TestKubeconfigMistakes(t *testing.T) {
	for _, c := range []struct{ old, new, want string }{
		{"  user:", "\tuser:", "found a tab character"},
		{"token: t", "token: “t”", "line 8 has typographic quotes"},
		{"token: t", "token:\u00a0t", "line 8 has a no-break space"},
		{"token: t", "token-file: t", `line 8: users[0].user: unknown field "token-file": want one of client-certificate`},
		{"token: t", "token: t, token: u", `line 8: mapping key "token" already defined`},
		{"name: u", "name: “u”", "line 7 has typographic quotes"},
		{"{token: t}", "&a {<<: *a}", "contains itself"},
		{"users:", "user:", `line 6: unknown field "user"`},
		{"users:", "users:\n- name: u", "two users have this name"},
		{"token: t", "client-key-data: key!", "line 8: users[0].user.client-key-data: want base64"},
		{"token: t", "tokenFile: config", "tokenFile: want a file with a token on one line"},
		{"server:", "certificate-authority: other, insecure-skip-tls-verify: true, server:", "not both"},
		{"https://api", "api", "Server"},
	} {
		path := writeKubeconfig(t, strings.Replace(plainKubeconfig, c.old, c.new, 1))
		_, err := https.FromKubeconfig(path)
		require.ErrorContains(t, err, c.want)
		require.ErrorContains(t, err, path)
	}
}

func TestKubeconfigEntriesOfOtherContextsDoNotMatter(t *testing.T) {
	got, err := https.ParseKubeconfig([]byte(plainKubeconfig + "- {name: cloud, user: {exec: {command: login}, newer: true}}\n"))
	require.NoError(t, err)
	require.Equal(t, "t", got.Token)
	for _, entry := range []string{"{name: b, a: “t”}", "{name: b, a: {k: 1, k: 2}}", "{name: [b]}", "text", "null", "&a {<<: *a}"} {
		for _, list := range []string{"contexts:", "clusters:", "users:"} {
			got, err := https.ParseKubeconfig([]byte(strings.Replace(plainKubeconfig, list, list+"\n- "+entry, 1)))
			require.NoError(t, err, "%s %s", list, entry)
			require.Equal(t, "t", got.Token)
		}
	}
}

func TestKubeconfigOfRKE(t *testing.T) {
	got, err := https.ParseKubeconfig([]byte(strings.Replace(plainKubeconfig, "server:", "api-version: v1, server:", 1)))
	require.NoError(t, err)
	require.Equal(t, "https://api", got.Server)
}

func TestDisableCompression(t *testing.T) {
	for disable, want := range map[bool]string{false: "gzip", true: ""} {
		cfg, headers := recordHeaders(t)
		cfg.DisableCompression = disable
		require.Error(t, client.For(connect(t, cfg), kind.ConfigMap).Delete(t.Context(), "default", "x"))
		require.Equal(t, want, (<-headers).Get("Accept-Encoding"))
	}
}
