package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/internal/kubernetes/featuregates"
)

// TestHelp checks that the help has the format in which envtest looks for flags.
func TestHelp(t *testing.T) {
	has := func(run func(context.Context, []string, io.Writer) error, name string) bool {
		var out bytes.Buffer
		require.ErrorIs(t, run(t.Context(), []string{"--help"}, &out), flag.ErrHelp)
		return regexp.MustCompile(`(?m)^\s*--` + name + `\b`).Match(out.Bytes())
	}
	require.False(t, has(runAPIServer, "insecure-port"), "envtest would set it")
	require.True(t, has(runAPIServer, "secure-port"))
	require.True(t, has(runEtcd, "unsafe-no-fsync"))
}

// TestWrongFlag checks that only the error is printed, since envtest repeats all of a binary's output.
func TestWrongFlag(t *testing.T) {
	for name, run := range map[string]func(context.Context, []string, io.Writer) error{"kube-apiserver": runAPIServer, "etcd": runEtcd, "assets": installer{}.run} {
		var out bytes.Buffer
		require.EqualError(t, run(t.Context(), []string{"--nonsense", "--version"}, &out), "flag provided but not defined: -nonsense ("+name+" --help lists the flags)")
		require.Empty(t, out.String())
	}
}

// TestVersion compares the version that the binaries print with the one that they return to clients.
func TestVersion(t *testing.T) {
	printed := func(run func(context.Context, []string, io.Writer) error) string {
		var out bytes.Buffer
		require.ErrorIs(t, run(t.Context(), []string{"--version"}, &out), flag.ErrHelp)
		return out.String()
	}
	cluster := startWith(t, "")
	answer := httptest.NewRecorder()
	cluster.ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/version", nil))
	var served struct{ GitVersion string }
	require.NoError(t, json.Unmarshal(answer.Body.Bytes(), &served), answer.Body)
	require.Equal(t, "Kubernetes "+served.GitVersion+"\n", printed(runAPIServer))
	require.Regexp(t, `^etcd Version: `+regexp.QuoteMeta(etcdVersion)+`\nGit SHA: .+\nGo Version: go.+\nGo OS/Arch: \w+/\w+\n$`, printed(runEtcd))
}

func TestWrongSettings(t *testing.T) {
	for _, tt := range []struct{ flag, err string }{
		{"--authorization-mode=ABAC", `"ABAC"`},
		{"--service-cluster-ip-range=10.0.0.0/24,10.1.0.0/24", "both are of the same family"},
		{"--client-ca-file=absent.crt", "--client-ca-file"},
		{"--insecure-port=8080", "want 0"},
		{"--etcd-serverz=x", "not defined"},
		{"--etcd-compaction-interval=5", "want a duration"},
		{"extra", `the argument "extra"`},
		{"--disable-admission-plugins=Nonsense", `plugin "Nonsense" is unknown`},
		{"--enable-admission-plugins=NodeRestriction,EventRateLimit", "EventRateLimit is not supported"},
		{"--enable-admission-plugins=Priority --disable-admission-plugins=Priority", "Priority is in both"},
		{"--feature-gates=Nonsense=true", "unrecognized feature gate: Nonsense"},
		{"--feature-gates=ValidatingAdmissionPolicy=true,SidecarContainers=false", "unrecognized feature gate: SidecarContainers"},
		{"--feature-gates=CBORServingAndStorage=true,QOSReserved=true", "not supported: CBORServingAndStorage=true: "},
		{"--feature-gates=PodLevelResourcesFixDefaulting=false", "not supported: PodLevelResourcesFixDefaulting=false"},
		{"--feature-gates=CoordinatedLeaderElection=true --runtime-config=api/beta=true", "not supported: CoordinatedLeaderElection=true"},
		{"--runtime-config=example.com/v1=true", "example.com/v1 is not an API version"},
		{"--runtime-config=apps/v1=maybe", "want apps/v1=true"},
		{"--runtime-config=apps/v1/Deployments", "in lower case"},
		{"--runtime-config=api/all=false", "nothing to serve"},
		{"--emulated-version=1.34", "want 1.37"},
		{"--service-account-max-token-expiration=1m", "at least 1h"},
		{"--service-node-port-range=9-1", "service-node-port-range"},
		{"--oidc-issuer-url=http://127.0.0.1 --oidc-client-id=a", "want an https URL"},
		{"--oidc-client-id=a --authentication-config=f", "excludes"},
		{"--authentication-config=" + file(t, []byte("apiVersion: v1\nkind: Pod")), "want an AuthenticationConfiguration"},
		{"--authorization-mode=Webhook", "need each other"},
		{"--tls-min-version=SSL3", "want VersionTLS10"},
		{"--encryption-provider-config=f", "nothing is written to etcd"},
	} {
		require.ErrorContains(t, runAPIServer(t.Context(), strings.Fields(tt.flag), io.Discard), tt.err, tt.flag)
	}
	require.ErrorContains(t, addControllers("some", &keelson.Config{}, nil), "want cleanup, all or cluster")
	require.ErrorContains(t, runEtcd(t.Context(), []string{"--listen-client-urls=https://localhost:2379"}, io.Discard), "want one such as http")
}

// TestAnonymous expects the responses of kube-apiserver 1.34 to clients without credentials.
func TestAnonymous(t *testing.T) {
	for _, tt := range []struct {
		flag  string
		codes map[string]int
	}{
		{"--anonymous-auth=true", map[string]int{"/healthz": 200, "/livez": 200, "/readyz": 200, "/version": 200, "/livez/ping": 403, "/api": 403, "/openapi/v3": 403, "/api/v1/pods": 403, "/nope": 403}},
		{"--anonymous-auth=false", map[string]int{"/api": 401, "/api/v1/pods": 401}},
		{"--authorization-mode=AlwaysAllow", map[string]int{"/api": 401, "/api/v1/pods": 401}},
	} {
		cluster := startWith(t, "", tt.flag)
		ask := func(path, authorization string) *httptest.ResponseRecorder {
			answer := httptest.NewRecorder()
			r := httptest.NewRequest(http.MethodGet, path, nil)
			r.Header.Set("Authorization", authorization)
			cluster.ServeHTTP(answer, r)
			return answer
		}
		for path, code := range tt.codes {
			require.Equal(t, code, ask(path, "").Code, "%s %s", tt.flag, path)
		}
		require.Equal(t, http.StatusUnauthorized, ask("/api", "Bearer wrong").Code, tt.flag)
	}
}

func TestTokens(t *testing.T) {
	file := filepath.Join(t.TempDir(), "tokens")
	require.NoError(t, os.WriteFile(file, []byte("secret,ann,1,\"a,b\"\nother,bob,2\n"), 0o600))
	s, err := parseAPIServer([]string{"--token-auth-file=" + file}, io.Discard)
	require.NoError(t, err)
	cfg, err := s.config(io.Discard)
	require.NoError(t, err)
	require.Equal(t, []string{"a", "b"}, cfg.Tokens["secret"].Groups)
	require.Equal(t, "bob", cfg.Tokens["other"].Name)
}

// TestCertificate checks that the certificate that was created for a directory is kept.
func TestCertificate(t *testing.T) {
	s := &servingFlags{certDir: filepath.Join(t.TempDir(), "new"), address: "127.0.0.1"}
	made, err := s.certificate()
	require.NoError(t, err)
	again, err := s.certificate()
	require.NoError(t, err)
	require.Equal(t, made.Certificate, again.Certificate)
	_, err = tls.LoadX509KeyPair(filepath.Join(s.certDir, "apiserver.crt"), filepath.Join(s.certDir, "apiserver.key"))
	require.NoError(t, err)
}

// TestEveryUpstreamFlag passes each flag of kube-apiserver 1.37 with its default value.
func TestEveryUpstreamFlag(t *testing.T) {
	data, err := os.ReadFile("testdata/flags.txt")
	require.NoError(t, err)
	flags := strings.Fields(string(data))
	require.Greater(t, len(flags), 150)
	var names []string
	for _, f := range flags {
		s, err := parseAPIServer([]string{f}, io.Discard)
		require.NoError(t, err, f)
		_, err = s.config(io.Discard)
		require.NoError(t, err, f)
		names = append(names, strings.Split(f, "=")[0])
	}
	if *reference != "" {
		help, err := exec.Command(filepath.Join(*reference, "kube-apiserver"), "--help").Output()
		require.NoError(t, err)
		var upstream []string
		for _, m := range regexp.MustCompile(`(?m)^ {2,6}(?:-v, )?(--[\w-]+)`).FindAllSubmatch(help, -1) {
			upstream = append(upstream, string(m[1]))
		}
		require.ElementsMatch(t, upstream, names)
	}
}

// TestEveryFeatureGate flips each gate that is not locked, together with the gates that this requires.
func TestEveryFeatureGate(t *testing.T) {
	all := featuregates.All()
	var rejected []string
	for _, g := range all {
		if g.Locked || g.Name == "AllAlpha" || g.Name == "AllBeta" {
			continue
		}
		settings := fmt.Sprintf("--feature-gates=%s=%t", g.Name, !g.Default)
		for _, other := range all {
			mustFollow := (g.Default && slices.Contains(other.Needs, g.Name)) || (!g.Default && slices.Contains(g.Needs, other.Name))
			if mustFollow {
				settings += fmt.Sprintf(",%s=%t", other.Name, !g.Default)
			}
		}
		if _, err := parseAPIServer([]string{settings}, io.Discard); err != nil {
			require.ErrorContains(t, err, "not supported: ")
			require.ErrorContains(t, err, g.Name+"=")
			rejected = append(rejected, g.Name)
		}
	}
	t.Log(len(rejected), "rejected:", rejected)
	require.Subset(t, rejected, []string{"CBORServingAndStorage", "StrictIPCIDRValidation"})
	require.NotContains(t, rejected, "PodLevelResources")
	require.NotContains(t, rejected, "ConstrainedImpersonation")
}

func TestInstall(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("it expects the file names and modes of Unix")
	}
	tools, root := t.TempDir(), t.TempDir()
	t.Setenv("PATH", tools)
	run := func(args ...string) (out, notes string) {
		var stdout, stderr bytes.Buffer
		require.NoError(t, installer{notes: &stderr, platform: host}.run(t.Context(), args, &stdout))
		return stdout.String(), stderr.String()
	}
	dir, notes := run("use", "1.34", "--bin-dir", root, "-p", "path")
	require.Equal(t, filepath.Join(root, "k8s"), filepath.Dir(dir))
	require.Contains(t, notes, "Kubernetes 1.34 was requested, but only 1.37 is served")
	require.Contains(t, notes, "tests that run kubectl will fail")
	installed, err := os.Stat(filepath.Join(dir, "etcd"))
	require.NoError(t, err)
	require.EqualValues(t, 0o755, installed.Mode().Perm())

	require.NoError(t, os.WriteFile(filepath.Join(tools, "kubectl"), nil, 0o755))
	out, notes := run("--arch="+runtime.GOARCH, "use", "--bin-dir", root, "1.37.x", "-p", "env")
	require.Equal(t, "export KUBEBUILDER_ASSETS='"+dir+"'\n", out)
	require.Equal(t, "keelson: envtest uses Keelson devel in "+dir+"\n", notes)
	out, _ = run("-p", dir)
	require.Equal(t, dir+"\n", out)
	again, err := os.Stat(filepath.Join(dir, "etcd"))
	require.NoError(t, err)
	require.True(t, os.SameFile(installed, again), "an equal binary is not written again")
	names, err := filepath.Glob(filepath.Join(dir, "*"))
	require.NoError(t, err)
	require.Equal(t, []string{filepath.Join(dir, "etcd"), filepath.Join(dir, "kube-apiserver"), filepath.Join(dir, "kubectl")}, names)

	require.ErrorContains(t, installer{}.run(t.Context(), []string{"use", "--os=plan10"}, io.Discard), "want "+runtime.GOOS)
	require.ErrorContains(t, installer{}.run(t.Context(), []string{"use", "1.37", "more"}, io.Discard), "want flags only")
}
