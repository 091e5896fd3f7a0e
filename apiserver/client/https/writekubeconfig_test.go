package https_test

import (
	"encoding/base64"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/apiserver/client/https"
)

// newIssuer returns a function that creates kubeconfigs of a new cluster.
func newIssuer(t *testing.T) func(user, server string) https.Kubeconfig {
	ca, err := pki.NewCA("ca", time.Hour)
	require.NoError(t, err)
	return func(user, server string) https.Kubeconfig {
		pair, err := ca.Issue(pki.Request{CommonName: user})
		require.NoError(t, err)
		return https.Kubeconfig{Server: server, CAData: ca.CertPEM(), CertData: pair.CertPEM, KeyData: pair.KeyPEM}
	}
}

func TestWriteReplacesOnlyItsOwnKubeconfig(t *testing.T) {
	ours, theirs := newIssuer(t), newIssuer(t)
	encode := func(k https.Kubeconfig) string { // as 896201d6 wrote files
		data, err := k.Encode()
		require.NoError(t, err)
		return string(data)
	}
	const here, elsewhere = "https://127.0.0.1:1", "https://10.0.0.1:1"
	for name, c := range map[string]struct {
		old      string
		replaced bool
	}{
		"empty":                 {"\n", true},
		"at another address":    {encode(ours("admin", elsewhere)), true},
		"with CRLF":             {strings.ReplaceAll(encode(ours("admin", here)), "\n", "\r\n"), true},
		"before a new start":    {encode(theirs("admin", here)), true},
		"a remote cluster":      {encode(theirs("admin", elsewhere)), false},
		"a cluster set aside":   {strings.ReplaceAll(encode(theirs("admin", here)), "keelson", "staging"), false},
		"another user":          {encode(ours("alice", here)), false},
		"a token":               {encode(https.Kubeconfig{Server: here, Token: "s3cret"}), false},
		"with another document": {encode(ours("admin", here)) + "---\na: b\n", false},
		"text":                  {"notes\n", false},
		"a comment":             {"# notes\n", false},
		"binary":                {"\x00\xff", false},
	} {
		t.Run(name, func(t *testing.T) {
			path, want := filepath.Join(t.TempDir(), "config"), ours("admin", "https://127.0.0.1:2")
			require.NoError(t, os.WriteFile(path, []byte(c.old), 0o600))
			err := want.Write(path)
			if !c.replaced {
				require.ErrorContains(t, err, path+" is left unchanged")
				data, err := os.ReadFile(path)
				require.NoError(t, err)
				require.Equal(t, c.old, string(data))
				return
			}
			require.NoError(t, err)
			got, err := https.LoadKubeconfig(path)
			require.NoError(t, err)
			require.Equal(t, https.Config{Server: want.Server, CAData: want.CAData, CertData: want.CertData, KeyData: want.KeyData}, got)
		})
	}
}

func TestWriteKeepsAnotherLocalCluster(t *testing.T) {
	const here, beside = "https://127.0.0.1:1", "https://127.0.0.1:2"
	dir := t.TempDir()
	write := func(k https.Kubeconfig, name string) string {
		path := filepath.Join(dir, name)
		require.NoError(t, k.Write(path))
		current, err := https.LoadKubeconfig(path)
		require.NoError(t, err)
		require.Equal(t, https.Config{Server: k.Server, CAData: k.CAData, CertData: k.CertData, KeyData: k.KeyData}, current)
		data, err := os.ReadFile(path)
		require.NoError(t, err)
		return string(data)
	}
	keyOf := func(k https.Kubeconfig) string { return base64.StdEncoding.EncodeToString(k.KeyData) }
	first, second, again := newIssuer(t)("admin", here), newIssuer(t)("admin", beside), newIssuer(t)("admin", here)

	original := write(first, "shared")
	require.Contains(t, write(second, "shared"), keyOf(first))
	require.Contains(t, write(first, "shared"), keyOf(second))
	require.Equal(t, 2, strings.Count(write(second, "shared"), "client-key-data"))

	require.NoError(t, os.WriteFile(filepath.Join(dir, "copied"), []byte(original), 0o600))
	require.Contains(t, write(again, "copied"), keyOf(first), "it may be reached through a tunnel")

	write(first, "restarted")
	require.NotContains(t, write(again, "restarted"), keyOf(first), "a server in memory must not grow the file")
}

func TestWriteKeepsEdits(t *testing.T) {
	issue, path := newIssuer(t), filepath.Join(t.TempDir(), "config")
	require.NoError(t, issue("admin", "https://127.0.0.1:1").Write(path))
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	edited := "# mine\n\n" + strings.NewReplacer(
		"127.0.0.1", "api.example.com",
		"    user: keelson\n", "    user: renamed\n    namespace: shop # usually\n",
		"- name: keelson\n  user:", "- name: bob\n  user: {token: s3cret}\n- name: renamed\n  user:",
	).Replace(string(data))
	require.NoError(t, os.WriteFile(path, []byte(edited), 0o600))

	renewed := issue("admin", "https://127.0.0.1:2")
	renewed.Servers = []string{"https://127.0.0.1:3"}
	require.NoError(t, renewed.Write(path))
	data, err = os.ReadFile(path)
	require.NoError(t, err)
	for _, edit := range []string{"# mine\n", "namespace: shop # usually\n", "user: {token: s3cret}\n"} {
		require.Contains(t, string(data), edit)
	}
	got, err := https.LoadKubeconfig(path)
	require.NoError(t, err)
	want := https.Config{Server: "https://api.example.com:1", CAData: renewed.CAData, CertData: renewed.CertData, KeyData: renewed.KeyData}
	require.Equal(t, want, got)
}

func TestWriteKeepsAnotherWayToTrustTheServer(t *testing.T) {
	for _, setting := range []string{"certificate-authority: ca.crt", "insecure-skip-tls-verify: true"} {
		issue, path := newIssuer(t), filepath.Join(t.TempDir(), "config")
		require.NoError(t, issue("admin", "https://127.0.0.1:1").Write(path))
		data, err := os.ReadFile(path)
		require.NoError(t, err)
		edited := regexp.MustCompile("certificate-authority-data: .*").ReplaceAllString(string(data), setting)
		require.NoError(t, os.WriteFile(path, []byte(strings.ReplaceAll(edited, "127.0.0.1", "api.example.com")), 0o600))

		renewed := issue("admin", "https://127.0.0.1:1")
		require.NoError(t, renewed.Write(path))
		data, err = os.ReadFile(path)
		require.NoError(t, err)
		for _, want := range []string{setting, "api.example.com", base64.StdEncoding.EncodeToString(renewed.KeyData)} {
			require.Contains(t, string(data), want)
		}
		require.NotContains(t, string(data), "certificate-authority-data")
	}
}
