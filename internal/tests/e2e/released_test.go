package e2e_test

import (
	"archive/zip"
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"sigs.k8s.io/yaml"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/store"
)

// To record the data that a release writes, run this in a clean checkout of its commit:
//
//	go test ./internal/tests/e2e -run TestWriteRelease -release COMMIT
var writeRelease = flag.String("release", "", "write testdata/released/`COMMIT`, with the program of this commit")

type (
	crewSpec struct {
		Size  int               `json:"size"`
		Names []string          `json:"names,omitempty"`
		Ranks map[string]string `json:"ranks,omitempty"`
	}
	crewStatus struct {
		Aboard int `json:"aboard,omitempty"`
	}
)

func crews() kind.Type[*kind.Object[crewSpec, crewStatus]] {
	return kind.Must(kind.Define[crewSpec, crewStatus]("games.example.com/v1", "Crew"))
}

// written is an object that a release has stored, as that release returned it.
type written struct {
	Path   string          `json:"path"`
	Object json.RawMessage `json:"object"`
}

// releasedClusters are the clusters of a release, by the name of their directory: one control plane, and three of them.
func releasedClusters(dir string) map[string][]keelson.Config {
	base := keelson.Config{Kinds: []*kind.Kind{crews().Kind()}, Without: keelson.Controllers | keelson.Scheduler}
	alone := base
	alone.DataDir, alone.Listen = filepath.Join(dir, "alone"), "127.0.0.1:0"
	names := []string{"a", "b", "c"}
	listeners := map[string]*memnet.Listener{}
	var peers []store.Peer
	for _, name := range names {
		listeners[name] = memnet.Listen(name)
		peers = append(peers, store.Peer{Name: name, Addr: name})
	}
	var members []keelson.Config
	for _, name := range names {
		member := base
		member.DataDir = filepath.Join(dir, "members", name)
		member.Listen = "127.0.0.1:0"
		member.Member = &keelson.MemberConfig{
			Name: name, Peers: peers, Listener: listeners[name],
			Dial: func(ctx context.Context, addr string) (net.Conn, error) { return listeners[addr].Dial(ctx) },
		}
		members = append(members, member)
	}
	return map[string][]keelson.Config{"alone": {alone}, "members": members}
}

// startReleased starts a cluster's control planes and returns a function that sends a request to the last one.
func startReleased(t *testing.T, configs []keelson.Config) (ask func(method, path string, body []byte) (int, []byte), stop func()) {
	var last *keelson.Cluster
	var stops []func()
	for _, cfg := range configs {
		cluster, stop := startStoppable(t, cfg)
		last, stops = cluster, append(stops, stop)
	}
	config, err := last.Kubeconfig(t.Context())
	require.NoError(t, err)
	pair, err := tls.X509KeyPair(config.CertData, config.KeyData)
	require.NoError(t, err)
	roots := x509.NewCertPool()
	require.True(t, roots.AppendCertsFromPEM(config.CAData))
	transport := &http.Transport{TLSClientConfig: &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: roots, ServerName: config.ServerName}}
	ask = func(method, path string, body []byte) (int, []byte) {
		r, err := http.NewRequestWithContext(t.Context(), method, config.Server+path, bytes.NewReader(body))
		require.NoError(t, err)
		r.Header.Set("Content-Type", "application/json")
		resp, err := transport.RoundTrip(r)
		require.NoError(t, err)
		answer, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		require.NoError(t, resp.Body.Close())
		return resp.StatusCode, answer
	}
	return ask, func() {
		transport.CloseIdleConnections()
		for _, stop := range stops {
			stop()
		}
	}
}

// TestReleased opens the data that released commits have stored, and checks that every object is unchanged.
func TestReleased(t *testing.T) {
	if _, err := os.Stat("testdata/released"); errors.Is(err, fs.ErrNotExist) {
		t.Skip("testdata/released is not part of the module download: run this test in a git clone")
	}
	releases, err := filepath.Glob("testdata/released/*.zip")
	require.NoError(t, err)
	require.NotEmpty(t, releases)
	commits, err := os.ReadFile("../../../.ci/released")
	require.NoError(t, err)
	for commit := range strings.FieldsSeq(string(commits)) {
		require.FileExists(t, filepath.Join("testdata/released", commit+".zip"), "every release in .ci/released needs a fixture: see TestWriteRelease")
	}
	// These fixtures predate releasedFleet. Every later one must have all of its parts.
	withoutFleet := []string{"20140cc", "35b1a8a", "87f42ab", "8f42fe8", "9844a5a", "9ca826b", "9dd66a0", "c22a3b8"}
	// The short form opens only the data of the last release.
	released := strings.Fields(string(commits))
	last := filepath.Join("testdata/released", released[len(released)-1]+".zip")
	for _, release := range testenv.Size(t, []string{last}, releases) {
		archive, err := zip.OpenReader(release)
		require.NoError(t, err)
		dir := t.TempDir()
		require.NoError(t, os.CopyFS(dir, archive))
		require.NoError(t, archive.Close())
		for name, configs := range releasedClusters(dir) {
			t.Run(filepath.Base(release)+"/"+name, func(t *testing.T) {
				data, err := os.ReadFile(filepath.Join(dir, name+".json"))
				require.NoError(t, err)
				var objects []written
				require.NoError(t, json.Unmarshal(data, &objects))
				require.NotEmpty(t, objects)
				ask, stop := startReleased(t, configs)
				defer stop()
				for _, o := range objects {
					status, now := ask(http.MethodGet, o.Path, nil)
					require.Equal(t, http.StatusOK, status, "%s: %s", o.Path, now)
					require.JSONEq(t, string(o.Object), string(now), o.Path)
				}
			})
		}
		if commit := strings.TrimSuffix(filepath.Base(release), ".zip"); !slices.Contains(withoutFleet, commit) {
			t.Run(filepath.Base(release)+"/fleet", func(t *testing.T) { openReleasedFleet(t, commit, dir) })
		}
	}
}

// TestWriteRelease stores an object of every kind, of one of the application's own kinds, and of a CRD, and the parts of releasedFleet.
func TestWriteRelease(t *testing.T) {
	if *writeRelease == "" {
		t.Skip("only with -release, at a commit that is released")
	}
	samples, err := os.ReadFile("../../../compat/oracle/testdata/variations.txt")
	require.NoError(t, err)
	dir := t.TempDir()
	writeReleasedFleet(t, dir)
	for name, configs := range releasedClusters(dir) {
		for i := range configs {
			configs[i].CertificateLifetime = 25 * 365 * 24 * time.Hour // the longest: these clusters run on the real clock
		}
		ask, stop := startReleased(t, configs)
		var objects []written
		create := func(path string, body []byte) {
			status, answer := ask(http.MethodPost, path, body)
			if status != http.StatusCreated {
				t.Logf("%s: %s", path, answer)
				return
			}
			var made struct {
				Metadata struct{ Name string } `json:"metadata"`
			}
			require.NoError(t, json.Unmarshal(answer, &made))
			objects = append(objects, written{Path: path + "/" + made.Metadata.Name})
		}
		var late [][2]string // objects that validate requests come after the others
		for _, m := range regexp.MustCompile(`(?m)^POST (/\S+?)(?:\?dryRun=All)?\n\n((?s:.*?)\n)(?:---\n|###|\z)`).FindAllStringSubmatch(string(samples), -1) {
			body, err := yaml.YAMLToJSON([]byte(m[2]))
			require.NoError(t, err, m[1])
			switch {
			case strings.Contains(m[1], "/pods/"), strings.Contains(m[1], "/events"): // a binding, an eviction, and objects that expire
			case strings.Contains(m[1], "admissionregistration"):
				late = append(late, [2]string{m[1], string(body)})
			default:
				create(m[1], body)
			}
		}
		for path, spec := range map[string]string{
			"/apis/resource.k8s.io/v1/deviceclasses":                             `{"selectors": [{"cel": {"expression": "true"}}]}`,
			"/apis/resource.k8s.io/v1/namespaces/default/resourceclaims":         `{"devices": {"requests": [{"name": "one", "exactly": {"deviceClassName": "more"}}]}}`,
			"/apis/resource.k8s.io/v1/namespaces/default/resourceclaimtemplates": `{"spec": {"devices": {"requests": [{"name": "one", "exactly": {"deviceClassName": "more"}}]}}}`,
			"/apis/resource.k8s.io/v1/resourceslices":                            `{"driver": "d.example.com", "nodeName": "n", "pool": {"name": "p", "generation": 1, "resourceSliceCount": 1}, "devices": [{"name": "a"}]}`,
			"/apis/apiregistration.k8s.io/v1/apiservices":                        `{"group": "g.example.com", "version": "v1", "groupPriorityMinimum": 100, "versionPriority": 10, "service": {"namespace": "default", "name": "varied"}, "insecureSkipTLSVerify": true}`,
		} {
			name := "more"
			if strings.Contains(path, "apiregistration") {
				name = "v1.g.example.com"
			}
			create(path, fmt.Appendf(nil, `{"metadata": {"name": %q}, "spec": %s}`, name, spec))
		}
		for i := range 50 {
			create("/apis/games.example.com/v1/namespaces/default/crews", fmt.Appendf(nil,
				`{"apiVersion": "games.example.com/v1", "kind": "Crew", "metadata": {"name": "crew-%d"}, "spec": {"size": %d, "names": ["ann", "été"], "ranks": {"ann": "captain"}}}`, i, i))
		}
		require.Eventually(t, func() bool {
			status, _ := ask(http.MethodGet, "/apis/varied.example.com/v1/things", nil)
			return status == http.StatusOK
		}, 10e9, 1e7)
		create("/apis/varied.example.com/v1/namespaces/default/things", []byte(
			`{"apiVersion": "varied.example.com/v1", "kind": "Thing", "metadata": {"name": "one"}, "spec": {"a": "a", "replicas": 3, "any": "5%", "free": {"x": [1, 2.5, null]}, "map": {"k": "v"}}}`))
		for _, l := range late {
			create(l[0], []byte(l[1]))
		}
		for i := range objects {
			status, now := ask(http.MethodGet, objects[i].Path, nil)
			require.Equal(t, http.StatusOK, status, objects[i].Path)
			objects[i].Object = now
		}
		stop()
		data, err := json.Marshal(objects)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(dir, name+".json"), data, 0o644))
		t.Logf("%s: %d objects", name, len(objects))
	}
	require.NoError(t, os.MkdirAll("testdata/released", 0o755))
	file, err := os.Create(filepath.Join("testdata/released", *writeRelease+".zip"))
	require.NoError(t, err)
	archive := zip.NewWriter(file)
	require.NoError(t, archive.AddFS(os.DirFS(dir)))
	require.NoError(t, archive.Close())
	require.NoError(t, file.Close())
}
