package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"sigs.k8s.io/yaml"

	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/internal/host/hostnet"
	"github.com/keelson-dev/keelson/internal/tests/testport"
)

var reference = flag.String("reference", "", "a directory with the upstream kube-apiserver and etcd: test them instead, to check the expected values")

// scenario is a server's flags and what clients see of them. The expected values are those of kube-apiserver 1.37.
type scenario struct {
	Name  string
	Flags []string
	Steps []step
}

type step struct {
	Do    string // method and path
	As    string // a user and groups to impersonate, separated by commas; empty means the administrator
	Body  json.RawMessage
	Code  int      // 0 means any success
	Has   []string // texts in the response, without its managed fields
	Lacks []string
}

func TestScenarios(t *testing.T) {
	t.Setenv(writeDelayVariable, "0") // or a policy that should have no effect might just be late
	names, err := filepath.Glob("testdata/*.yaml")
	require.NoError(t, err)
	require.NotEmpty(t, names)
	for _, name := range names {
		data, err := os.ReadFile(name)
		require.NoError(t, err)
		var all []scenario
		require.NoError(t, yaml.UnmarshalStrict(data, &all), name)
		for _, sc := range all {
			t.Run(strings.TrimSuffix(filepath.Base(name), ".yaml")+"/"+sc.Name, func(t *testing.T) {
				serve(t, sc.Flags...).check(t, sc.Steps...)
			})
		}
	}
}

// server is a running kube-apiserver, Keelson's or the reference.
type server struct {
	url    string
	client *http.Client
}

// serve starts a server with envtest's flags. Like envtest, it lets flags replace those of the same name.
func serve(t *testing.T, flags ...string) *server {
	dir, port := t.TempDir(), fmt.Sprint(testport.Reserve(t).Port())
	ca, err := pki.NewCA("accounts", 0)
	require.NoError(t, err)
	pair, err := ca.Issue(pki.Request{Hosts: []string{"localhost"}})
	require.NoError(t, err)
	for _, standard := range []string{
		"--allow-privileged=true", "--authorization-mode=RBAC", "--bind-address=127.0.0.1", "--cert-dir=" + dir, "--secure-port=" + port,
		"--disable-admission-plugins=ServiceAccount", "--service-cluster-ip-range=10.0.0.0/24", "--service-account-issuer=https://127.0.0.1:" + port + "/",
		"--service-account-key-file=" + file(t, pair.CertPEM), "--service-account-signing-key-file=" + file(t, pair.KeyPEM),
		"--token-auth-file=" + file(t, []byte("admin,admin,1,system:masters\n")),
	} {
		if name, _, _ := strings.Cut(standard, "="); !strings.Contains(strings.Join(flags, " "), name+"=") {
			flags = append(flags, standard)
		}
	}
	if !hostnet.IP().IsValid() { // with only loopback, the Service kubernetes would have no endpoint; a later flag overrides this one
		flags = append([]string{"--advertise-address=192.0.2.2"}, flags...)
	}
	exited := make(chan error, 1)
	if *reference == "" {
		go func() { exited <- runAPIServer(t.Context(), flags, io.Discard) }()
	} else {
		go func() { exited <- runReference(t, dir, flags) }()
	}
	t.Cleanup(func() { require.NoError(t, <-exited) })
	s := &server{url: "https://127.0.0.1:" + port, client: httpClient(t)}
	serves := func(path string) bool { return s.try(t.Context(), step{Do: "GET " + path}, nil) == nil }
	require.Eventually(t, func() bool {
		return len(exited) > 0 || (serves("/readyz") && serves("/api/v1/namespaces/default"))
	}, 2*time.Minute, 20*time.Millisecond)
	require.Empty(t, exited, "the server exited")
	return s
}

func httpClient(t *testing.T, certificates ...tls.Certificate) *http.Client {
	c := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true, Certificates: certificates}}}
	t.Cleanup(c.CloseIdleConnections)
	return c
}

func runReference(t *testing.T, dir string, flags []string) error {
	url := "http://" + testport.Reserve(t).String()
	ctx, cancel := context.WithCancel(t.Context())
	etcd := exec.CommandContext(ctx, filepath.Join(*reference, "etcd"), "--unsafe-no-fsync", "--data-dir="+filepath.Join(dir, "etcd"),
		"--listen-client-urls="+url, "--advertise-client-urls="+url, "--listen-peer-urls=http://127.0.0.1:0")
	defer func() { cancel(); _ = etcd.Wait() }()
	if err := etcd.Start(); err != nil {
		return err
	}
	out, err := exec.CommandContext(ctx, filepath.Join(*reference, "kube-apiserver"), append(flags, "--etcd-servers="+url)...).CombinedOutput()
	t.Logf("the end of the server's log:\n%s", out[max(0, len(out)-2000):])
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// file returns the name of a new file with the data.
func file(t *testing.T, data []byte) string {
	name := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(name, data, 0o600))
	return name
}

// check runs the steps as the administrator.
func (s *server) check(t *testing.T, steps ...step) {
	t.Helper()
	for _, st := range steps {
		s.checkWith(t, st, nil)
	}
}

// checkWith runs a step with other headers than the administrator's. It repeats a failed step that changes nothing, because
// kube-apiserver's authorizers and admission plugins read from caches, and both servers write some objects in the background.
func (s *server) checkWith(t *testing.T, st step, header http.Header) {
	t.Helper()
	err := s.try(t.Context(), st, header)
	changesNothing := strings.Contains(st.Do, "dryRun") || strings.HasSuffix(st.Do, "reviews")
	if strings.HasPrefix(st.Do, "GET") || (*reference != "" && changesNothing) {
		tick := time.NewTicker(100 * time.Millisecond)
		defer tick.Stop()
		for limit := time.Now().Add(15 * time.Second); err != nil && time.Now().Before(limit); {
			<-tick.C
			err = s.try(t.Context(), st, header)
		}
	}
	assert.NoError(t, err, "%s %s", st.Do, st.Body)
}

func (s *server) try(ctx context.Context, st step, header http.Header) error {
	method, path, _ := strings.Cut(st.Do, " ")
	r, err := http.NewRequestWithContext(ctx, method, s.url+path, bytes.NewReader(st.Body))
	if err != nil {
		return err
	}
	if r.Header = header.Clone(); header == nil {
		r.Header = http.Header{"Authorization": {"Bearer admin"}}
	}
	r.Header.Set("Content-Type", cmp.Or(map[string]string{"PATCH": "application/merge-patch+json"}[method], "application/json"))
	if method == "APPLY" {
		r.Method = http.MethodPatch
		r.Header.Set("Content-Type", "application/apply-patch+yaml")
	}
	if st.As != "" {
		names := strings.Split(st.As, ",")
		r.Header["Impersonate-User"], r.Header["Impersonate-Group"] = names[:1], names[1:]
	}
	response, err := s.client.Do(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	var object map[string]any
	if json.Unmarshal(body, &object) == nil { // sorted keys, no white space
		if meta, ok := object["metadata"].(map[string]any); ok {
			delete(meta, "managedFields")
		}
		if body, err = json.Marshal(object); err != nil {
			return err
		}
	}
	text := strings.ReplaceAll(string(body), `\"`, `"`) + strings.Join(response.Header.Values("Warning"), "\n")
	var problems []string
	if code := response.StatusCode; code != st.Code && (st.Code != 0 || code/100 != 2) {
		problems = append(problems, fmt.Sprintf("status %d, want %d", code, cmp.Or(st.Code, 200)))
	}
	for _, want := range st.Has {
		if !strings.Contains(text, want) {
			problems = append(problems, "lacks "+want)
		}
	}
	for _, unwanted := range st.Lacks {
		if strings.Contains(text, unwanted) {
			problems = append(problems, "has "+unwanted)
		}
	}
	if len(problems) > 0 {
		return fmt.Errorf("%s: %.2000s", strings.Join(problems, "; "), text)
	}
	return nil
}
