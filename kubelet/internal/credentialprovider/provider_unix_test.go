//go:build unix

package credentialprovider

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

const config = `
apiVersion: kubelet.config.k8s.io/v1
kind: CredentialProviderConfig
providers:
- name: provider
  apiVersion: credentialprovider.kubelet.k8s.io/v1
  matchImages: ["*.example.com", "example.org:5000/team"]
  defaultCacheDuration: 1h
  args: [user]
  env: [{name: PASSWORD, value: secret}]
`

// load installs a provider that appends its requests to the file "requests" and then runs script.
func load(t *testing.T, config, script string) (Providers, string, error) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "provider"), []byte("#!/bin/sh\ncat >>\"${0%/*}/requests\"\n"+script), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "config.yaml"), []byte(config), 0o600))
	ps, err := Load(dir, dir)
	return ps, filepath.Join(dir, "requests"), err
}

func respond(fields string) string {
	return "cat <<END\n" + `{"apiVersion": "credentialprovider.kubelet.k8s.io/v1", "kind": "CredentialProviderResponse", ` + fields +
		`, "auth": {"*.example.com": {"username": "$1", "password": "$PASSWORD"}}}` + "\nEND\n"
}

func TestCaching(t *testing.T) {
	for fields, want := range map[string][2]int{ // runs at first, and two hours later
		`"cacheKeyType": "Image"`:                         {3, 6},
		`"cacheKeyType": "Registry"`:                      {2, 4},
		`"cacheKeyType": "Global"`:                        {1, 2},
		`"cacheKeyType": "Global", "cacheDuration": "3h"`: {1, 1},
		`"cacheKeyType": "Global", "cacheDuration": "0s"`: {4, 8},
	} {
		synctest.Test(t, func(t *testing.T) {
			ps, requests, err := load(t, config, respond(fields))
			require.NoError(t, err)
			for _, runs := range want {
				for _, repository := range []string{"a.example.com/x", "a.example.com/x", "a.example.com/y", "example.org:5000/team/z"} {
					got, err := ps.Credentials(t.Context(), repository)
					require.NoError(t, err)
					require.Equal(t, []Credential{{"*.example.com", "user", "secret"}}, got)
				}
				for _, repository := range []string{"example.com/x", "a.b.example.com/x", "example.org/team/z", "example.org:5000/other"} {
					got, err := ps.Credentials(t.Context(), repository)
					require.NoError(t, err)
					require.Empty(t, got, repository)
				}
				data, err := os.ReadFile(requests)
				require.NoError(t, err)
				lines := strings.Split(strings.TrimSpace(string(data)), "\n")
				require.Len(t, lines, runs, fields)
				require.JSONEq(t, `{"apiVersion": "credentialprovider.kubelet.k8s.io/v1", "kind": "CredentialProviderRequest", "image": "a.example.com/x"}`, lines[0])
				time.Sleep(2 * time.Hour)
			}
		})
	}
}

func TestFailingProviders(t *testing.T) {
	for script, want := range map[string]string{
		"echo denied >&2; exit 3":           `exit status 3; standard error: "denied"`,
		"echo secret":                       "not a CredentialProviderResponse",
		respond(`"cacheKeyType": "Sector"`): `cacheKeyType "Sector"`,
		"exec sleep 1000":                   "no response within 50ms",
	} {
		ps, _, err := load(t, config, script)
		require.NoError(t, err)
		if strings.Contains(script, "sleep") {
			ps[0].timeout = 50 * time.Millisecond
		}
		got, err := ps.Credentials(t.Context(), "a.example.com/x")
		require.Empty(t, got)
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), "secret")
	}
}

func TestInvalidConfigurations(t *testing.T) {
	for _, tc := range []struct{ old, new, want string }{
		{"config.k8s.io/v1", "config.k8s.io/v1beta1", "want kubelet.config.k8s.io/v1"},
		{"kubelet.k8s.io/v1", "kubelet.k8s.io/v1alpha1", "want credentialprovider.kubelet.k8s.io/v1"},
		{"name: provider", "name: missing", "no such file"},
		{"name: provider", "name: bin/provider", "want the name of a file"},
		{"  args:", "\targs:", "config.yaml: yaml: line"},
		{"name: PASSWORD, value: secret", "name: PASSWORD=secret", "env[0].name: want the name of a variable"},
		{"args:", "arguments:", `unknown field "arguments"`},
		{"args: [user]", "tokenAttributes: {}", "tokenAttributes is not supported"},
		{"defaultCacheDuration: 1h", "", "defaultCacheDuration is required"},
		{"/team", "/*", "globs in the host only"},
		{":5000", ":*", "globs in the host only"},
		{"providers:\n", config[strings.Index(config, "providers:"):], "used twice"},
	} {
		_, _, err := load(t, strings.Replace(config, tc.old, tc.new, 1), "")
		require.ErrorContains(t, err, tc.want)
	}
}
