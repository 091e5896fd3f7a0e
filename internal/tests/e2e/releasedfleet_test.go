package e2e_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

// releasedFleet writes and opens the parts of a fixture that store addresses and need valid certificates: members that
// joined by token, their backups, an agent, and units. It runs in a synctest bubble, whose clock always starts on the same day,
// so the certificates never expire. Its addresses exist only in memory.
type releasedFleet struct {
	t         *testing.T
	dir       string
	listeners sync.Map // of *memnet.Listener, by address
	ships     kind.Type[*kind.Object[crewSpec, crewStatus]]
	voyages   kind.Type[*kind.Object[voyageSpec, crewStatus]]
}

type voyageSpec struct {
	Ship string `json:"ship,omitempty"`
}

func withReleasedFleet(t *testing.T, dir string, part func(*releasedFleet)) {
	dir, err := filepath.EvalSymlinks(dir) // as an agent does for the labels of its containers
	require.NoError(t, err)
	synctest.Test(t, func(t *testing.T) {
		part(&releasedFleet{
			t: t, dir: dir,
			ships:   kind.Must(kind.Define[crewSpec, crewStatus]("games.example.com/v1", "Ship")).ClusterScoped(),
			voyages: kind.Must(kind.Define[voyageSpec, crewStatus]("games.example.com/v1", "Voyage")),
		})
	})
}

// openReleasedFleet checks every part of a commit's fixture, at a later time than it was written.
func openReleasedFleet(t *testing.T, commit, dir string) {
	parts := map[string]func(*releasedFleet){
		"joined": (*releasedFleet).openJoined, "backups": (*releasedFleet).openBackups, "agent": (*releasedFleet).openAgent,
		"units": (*releasedFleet).openUnits, "lasting": (*releasedFleet).openLasting, "outliving": (*releasedFleet).openOutliving,
		"serving": (*releasedFleet).openServing, "judged": (*releasedFleet).openJudged, "moved": (*releasedFleet).openMoved,
	}
	predates := map[string][]string{
		"e733163":  {"units", "lasting", "outliving", "serving", "judged", "moved"},
		"81e41234": {"lasting", "outliving", "serving", "judged", "moved"},
		"2ca0ad0b": {"serving", "judged", "moved"},
		"3444bd18": {"judged", "moved"},
	}
	for _, part := range predates[commit] {
		delete(parts, part)
	}
	for name, open := range parts {
		t.Run(name, func(t *testing.T) {
			require.DirExists(t, filepath.Join(dir, name))
			withReleasedFleet(t, dir, func(f *releasedFleet) {
				<-time.After(24 * time.Hour)
				open(f)
			})
		})
	}
}

func writeReleasedFleet(t *testing.T, dir string) {
	withReleasedFleet(t, dir, (*releasedFleet).writeJoined)
	withReleasedFleet(t, dir, (*releasedFleet).writeAgent)
	withReleasedFleet(t, dir, (*releasedFleet).writeUnits)
	withReleasedFleet(t, dir, (*releasedFleet).writeLasting)
	withReleasedFleet(t, dir, (*releasedFleet).writeOutliving)
	withReleasedFleet(t, dir, (*releasedFleet).writeServing)
	withReleasedFleet(t, dir, (*releasedFleet).writeJudged)
	withReleasedFleet(t, dir, (*releasedFleet).writeMoved)
}

func (f *releasedFleet) writeJoined() {
	t, ctx := f.t, f.t.Context()
	first := f.start(f.config("joined/1", 1))
	f.createCrew(first, "before-the-joins")
	var last *controlplane.ControlPlane
	for host := 2; host <= 3; host++ {
		cfg := f.config(fmt.Sprint("joined/", host), host)
		var err error
		cfg.Join.Token, err = first.MemberToken(ctx, time.Hour)
		require.NoError(t, err)
		cfg.Join.CAHash, err = first.CAHash(ctx)
		require.NoError(t, err)
		cfg.Join.Servers = []string{first.URL()}
		cfg.Join.Name = fmt.Sprint("joined-", host)
		last = f.start(cfg)
	}
	f.createCrew(last, "after-the-joins")
	f.requireVoters(last)
	f.writeFile("joined.json", f.objects(last))
	for name, options := range releasedBackups() {
		var backup bytes.Buffer
		require.NoError(t, last.Backup(ctx, &backup, options))
		f.writeFile(name, backup.Bytes())
	}
}

func (f *releasedFleet) openJoined() {
	var members []*controlplane.ControlPlane
	for host := 1; host <= 3; host++ {
		members = append(members, f.launch(f.config(fmt.Sprint("joined/", host), host)))
	}
	for _, member := range members {
		f.awaitReady(member)
		f.requireVoters(member)
		require.JSONEq(f.t, string(f.readFile("joined.json")), string(f.objects(member)))
	}
	f.createCrew(members[2], "new")
	_, err := client.For(members[0].Client(), crews()).Get(f.t.Context(), "default", "new")
	require.NoError(f.t, err)
}

func (f *releasedFleet) createCrew(cp *controlplane.ControlPlane, name string) {
	crew := crews().New()
	crew.ObjectMeta = metav1.ObjectMeta{Namespace: "default", Name: name}
	crew.Spec = crewSpec{Size: 2, Names: []string{"ann", "été"}, Ranks: map[string]string{"ann": "captain"}}
	_, err := client.For(cp.Client(), crews()).Create(f.t.Context(), crew)
	require.NoError(f.t, err)
}

func (f *releasedFleet) requireVoters(cp *controlplane.ControlPlane) {
	<-time.After(10 * time.Second) // until the members have reported to each other
	members, err := cp.Members(f.t.Context())
	require.NoError(f.t, err)
	var voters []string
	for _, m := range members {
		if m.Voter && m.Healthy {
			voters = append(voters, m.Name)
		}
	}
	require.ElementsMatch(f.t, []string{"member-1", "joined-2", "joined-3"}, voters, "%+v", members)
}

// objects returns what writeJoined has created, as a control plane serves it.
func (f *releasedFleet) objects(cp *controlplane.ControlPlane) []byte {
	page, err := client.For(cp.Client(), crews()).List(f.t.Context())
	require.NoError(f.t, err)
	require.Len(f.t, page.Items, 2)
	data, err := json.Marshal(page.Items)
	require.NoError(f.t, err)
	return data
}

func releasedBackups() map[string]controlplane.BackupOptions {
	return map[string]controlplane.BackupOptions{"backups/plain": {}, "backups/encrypted": {Passphrase: "only for this test"}}
}

func (f *releasedFleet) openBackups() {
	t, host := f.t, 0
	for name, options := range releasedBackups() {
		verified, err := controlplane.VerifyBackup(t.Context(), bytes.NewReader(f.readFile(name)), options)
		require.NoError(t, err, name)
		require.Equal(t, options.Passphrase != "", verified.Encrypted, name)
		host++
		cfg := f.config(name+"-restored", host)
		restored, err := controlplane.Restore(t.Context(), bytes.NewReader(f.readFile(name)), cfg.DataDir, nil, options)
		require.NoError(t, err, name)
		require.Equal(t, verified.Keys, restored.Keys, name)
		require.JSONEq(t, string(f.readFile("joined.json")), string(f.objects(f.start(cfg))), name)
	}
}

// writeAgent leaves an agent that is stopped and not ready, so that only a heartbeat can make it ready again.
func (f *releasedFleet) writeAgent() {
	t, ctx := f.t, f.t.Context()
	cp := f.start(f.agentsConfig())
	token, err := cp.AgentToken(ctx, f.ships.Kind(), time.Hour)
	require.NoError(t, err)
	_, stop := f.startAgent(cp, token)
	voyage := f.voyages.New()
	voyage.ObjectMeta = metav1.ObjectMeta{Namespace: "default", Name: "north"}
	voyage.Spec.Ship = "fram"
	_, err = client.For(cp.Client(), f.voyages).Create(ctx, voyage)
	require.NoError(t, err)
	stop()
	<-time.After(2 * time.Minute)
	require.False(t, f.agentReady(cp))
	f.writeFile("agent.json", f.unit(cp.Client()))
}

func (f *releasedFleet) openAgent() {
	t := f.t
	cp := f.start(f.agentsConfig())
	require.False(t, f.agentReady(cp))
	a, _ := f.startAgent(cp, "")
	<-time.After(2 * time.Minute) // longer than it takes to unbind the units of a lost agent
	require.True(t, f.agentReady(cp))
	require.JSONEq(t, string(f.readFile("agent.json")), string(f.unit(cp.Client())))
	f.unit(a.Client()) // the agent may read it
	log, err := client.For(cp.Client(), f.voyages).Stream(t.Context(), "default", "north", "log", nil)
	require.NoError(t, err, "the agent's serving certificate")
	text, err := io.ReadAll(log)
	require.NoError(t, err)
	require.NoError(t, log.Close())
	require.Equal(t, "/log/default/north", string(text))
}

func (f *releasedFleet) agentsConfig() controlplane.Config {
	cfg := f.config("agent/controlplane", 1)
	cfg.Kinds = []*kind.Kind{f.ships.Kind(), f.voyages.Kind()}
	cfg.Agents = []controlplane.Agents{
		{Kind: f.ships.Kind(), Units: f.voyages.Kind(), Field: "spec.ship", Subresources: []string{"log"}, Dial: f.dial},
	}
	return cfg
}

func (f *releasedFleet) startAgent(cp *controlplane.ControlPlane, token string) (a *agent.Agent, stop func()) {
	hash, err := cp.CAHash(f.t.Context())
	require.NoError(f.t, err)
	ship := f.ships.New()
	ship.Name = "fram"
	a, err = agent.Join(f.t.Context(), agent.Config{
		Servers: []string{cp.URL()}, CAHash: hash, Token: token, DataDir: filepath.Join(f.dir, "agent/agent"),
		Kind: f.ships.Kind(), Object: ship, Dial: f.dial, Listener: f.listen("192.0.2.10:10250"),
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = io.WriteString(w, r.URL.Path) }),
	})
	require.NoError(f.t, err)
	stop = f.run(func(ctx context.Context) error { return errors.Join(a.Run(ctx), a.Close()) })
	<-time.After(5 * time.Second)
	require.True(f.t, f.agentReady(cp))
	return a, stop
}

func (f *releasedFleet) agentReady(cp *controlplane.ControlPlane) bool {
	ship, err := client.For(cp.Client(), f.ships).Get(f.t.Context(), "", "fram")
	require.NoError(f.t, err)
	return agent.Ready(ship)
}

// unit returns the object that is bound to the agent.
func (f *releasedFleet) unit(c client.Client) []byte {
	voyage, err := client.For(c, f.voyages).Get(f.t.Context(), "default", "north")
	require.NoError(f.t, err)
	require.Equal(f.t, "fram", voyage.Spec.Ship)
	data, err := json.Marshal(voyage)
	require.NoError(f.t, err)
	return data
}

func (f *releasedFleet) config(dataDir string, host int) controlplane.Config {
	return controlplane.Config{
		DataDir: filepath.Join(f.dir, dataDir), Listener: f.listen(fmt.Sprintf("192.0.2.%d:6443", host)),
		Kinds: []*kind.Kind{crews().Kind()}, Join: controlplane.JoinConfig{Dial: f.dial},
	}
}

// start runs a control plane until the part ends, and waits until it is ready.
func (f *releasedFleet) start(cfg controlplane.Config) *controlplane.ControlPlane {
	cp := f.launch(cfg)
	f.awaitReady(cp)
	return cp
}

func (f *releasedFleet) launch(cfg controlplane.Config) *controlplane.ControlPlane {
	cp, err := controlplane.New(cfg)
	require.NoError(f.t, err)
	f.run(cp.Run)
	return cp
}

func (f *releasedFleet) awaitReady(cp *controlplane.ControlPlane) {
	ctx, cancel := context.WithTimeout(f.t.Context(), 5*time.Minute)
	defer cancel()
	require.NoError(f.t, cp.Ready(ctx))
}

func (f *releasedFleet) run(run func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		require.NoError(f.t, <-done)
	})
	f.t.Cleanup(stop)
	return stop
}

func (f *releasedFleet) listen(address string) net.Listener {
	l := memnet.Listen(address)
	f.listeners.Store(address, l)
	return l
}

func (f *releasedFleet) dial(ctx context.Context, _, address string) (net.Conn, error) {
	l, found := f.listeners.Load(address)
	if !found {
		return nil, fmt.Errorf("nothing listens at %s", address)
	}
	return l.(*memnet.Listener).Dial(ctx)
}

func (f *releasedFleet) writeFile(name string, data []byte) {
	path := filepath.Join(f.dir, name)
	require.NoError(f.t, os.MkdirAll(filepath.Dir(path), 0o755))
	require.NoError(f.t, os.WriteFile(path, data, 0o644))
}

func (f *releasedFleet) readFile(name string) []byte {
	data, err := os.ReadFile(filepath.Join(f.dir, name))
	require.NoError(f.t, err)
	return data
}
