package outages

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/certs/clustersecret"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// deployment has the hosts x, y and z, whose control planes start from equal settings.
type deployment struct {
	*network
	t       *testing.T
	dir     string
	hosts   []string
	secret  string
	enroll  func(context.Context, agent.Enrollment) (agent.Decision, error)
	running map[string]*replica
	log     *zap.Logger
	logs    *observer.ObservedLogs

	mayDisagree bool // a replica may report that it differs from the others
}

// task is a function that runs in the background.
type task struct {
	cancel context.CancelFunc
	done   chan struct{}
	err    error // set before done is closed
}

func (t *task) stop() error {
	t.cancel()
	<-t.done
	return t.err
}

type replica struct {
	*controlplane.ControlPlane
	*task
}

// inDeployment also checks that nothing has logged a secret or a credential, and that no replica has raised a false alarm.
func inDeployment(t *testing.T, test func(*testing.T, *deployment)) {
	synctest.Test(t, func(t *testing.T) {
		core, logs := observer.New(zap.InfoLevel)
		d := &deployment{
			network: newNetwork(), t: t, dir: t.TempDir(), hosts: []string{"x", "y", "z"}, secret: controlplane.NewSecret(),
			running: map[string]*replica{}, log: zap.New(core), logs: logs,
		}
		t.Cleanup(func() {
			for _, entry := range logs.All() {
				line := fmt.Sprint(entry.Time.Format(time.TimeOnly), " ", entry.LoggerName, " ", entry.Message, " ", entry.ContextMap())
				if t.Failed() && entry.Level >= zap.WarnLevel {
					t.Log(line)
				}
				require.False(t, clustersecret.Appears(line), line)
				if !d.mayDisagree {
					require.NotRegexp(t, "another cluster is at|have another secret", line)
				}
			}
		})
		test(t, d)
	})
}

func urls(hosts ...string) (servers []string) {
	for _, host := range hosts {
		servers = append(servers, "https://"+host+":6443")
	}
	return servers
}

func (d *deployment) background(run func(context.Context) error) *task {
	ctx, cancel := context.WithCancel(context.Background())
	t := &task{cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(t.done)
		t.err = run(ctx)
	}()
	d.t.Cleanup(func() {
		d.Silence(nil)
		_ = t.stop() // the test has checked it
	})
	return t
}

func (d *deployment) dialer(host string) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, _, address string) (net.Conn, error) { return d.dial(ctx, host, address) }
}

// start runs the control plane of a host, and does not wait for it.
func (d *deployment) start(host string, adjust ...func(*controlplane.JoinConfig)) *replica {
	join := controlplane.JoinConfig{Servers: urls(d.hosts...), Secret: d.secret, Dial: d.dialer(host)}
	for _, change := range adjust {
		change(&join)
	}
	cp, err := controlplane.New(controlplane.Config{
		DataDir: filepath.Join(d.dir, host), Listener: d.listen(host, host+":6443"), Join: join, Logger: d.log.Named(host),
		Kinds:  []*kind.Kind{machines.Kind(), apps.Kind()},
		Agents: []controlplane.Agents{{Kind: machines.Kind(), Runs: []agent.AnyUnits{agent.Units[*app]{Kind: apps}}, Enroll: d.enroll}},
	})
	require.NoError(d.t, err)
	d.running[host] = &replica{ControlPlane: cp, task: d.background(cp.Run)}
	return d.running[host]
}

// up starts hosts, and waits until all that run are ready.
func (d *deployment) up(hosts ...string) {
	for _, host := range hosts {
		d.start(host)
	}
	for host, r := range d.running {
		require.NoError(d.t, r.ready(), host)
	}
}

func (r *replica) ready() error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	return r.Ready(ctx)
}

func (d *deployment) stop(hosts ...string) {
	for _, host := range hosts {
		require.NoError(d.t, d.running[host].stop(), host)
		delete(d.running, host)
	}
}

// wipe stops hosts, however they have fared, and empties their disks.
func (d *deployment) wipe(hosts ...string) {
	for _, host := range hosts {
		if r := d.running[host]; r != nil {
			_ = r.stop()
		}
		delete(d.running, host)
		require.NoError(d.t, os.RemoveAll(filepath.Join(d.dir, host)))
	}
}

// requireOneCluster checks that exactly the running hosts are the voters of one cluster, and returns their names by host.
func (d *deployment) requireOneCluster() map[string]string {
	var first map[string]string
	for _, r := range d.running {
		members, err := r.Members(d.t.Context())
		require.NoError(d.t, err)
		require.Len(d.t, members, len(d.running))

		names := map[string]string{}
		for _, m := range members {
			host := strings.TrimSuffix(m.Address, ":6443")
			require.Contains(d.t, d.running, host)
			require.True(d.t, m.Voter, m.Name)
			names[host] = m.Name
		}
		if first == nil {
			first = names
		}
		require.Equal(d.t, first, names)
	}
	return first
}

// write creates a ConfigMap, and returns an error unless that is acknowledged.
func (r *replica) write(name string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	m := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name}}
	_, err := client.For(r.Client(), kind.ConfigMap).Create(ctx, m)
	return err
}

func (d *deployment) requireWritten(names ...string) {
	for host, r := range d.running {
		page, err := client.For(r.Client(), kind.ConfigMap).List(d.t.Context(), client.InNamespace("default"))
		require.NoError(d.t, err)
		for _, name := range names {
			found := slices.ContainsFunc(page.Items, func(m *corev1.ConfigMap) bool { return m.Name == name })
			require.True(d.t, found, "%s lacks %s", host, name)
		}
	}
}

func (d *deployment) credential(secret string) string {
	credential, err := controlplane.AgentCredential(secret)
	require.NoError(d.t, err)
	return credential
}

// worker joins and runs an agent, and does not wait for it.
func (d *deployment) worker(name, credential string) *task {
	m := machines.New()
	m.Name = name
	cfg := agent.Config{
		Servers: urls(d.hosts...), Token: credential, DataDir: filepath.Join(d.dir, name), Kind: machines.Kind(), Object: m,
		Dial: d.dialer(name), Logger: d.log.Named(name),
	}
	return d.background(func(ctx context.Context) error {
		a, err := agent.Join(ctx, cfg)
		if err != nil {
			return err
		}
		return errors.Join(a.Run(agentapi.WithNetwork(ctx, new(memnet.Network), netip.MustParseAddr("198.18.0.1"))), a.Close())
	})
}

// awaitWorker waits until the agent of a name is ready.
func (d *deployment) awaitWorker(host, name string) {
	require.Eventually(d.t, func() bool {
		m, err := client.For(d.running[host].Client(), machines).Get(d.t.Context(), "", name)
		return err == nil && agent.Ready(m)
	}, 2*time.Minute, 500*time.Millisecond, name)
}

// failure waits until a task has returned, and returns its error.
func (d *deployment) failure(t *task) error {
	select {
	case <-t.done:
	case <-time.After(2 * time.Minute):
		require.FailNow(d.t, "it is still running")
	}
	return t.err
}

func (d *deployment) requireLogged(host, text string) {
	found := slices.ContainsFunc(d.logs.All(), func(e observer.LoggedEntry) bool {
		return strings.HasPrefix(e.LoggerName, host) && strings.Contains(fmt.Sprint(e.Message, e.ContextMap()), text)
	})
	require.True(d.t, found, "%s has not logged %q", host, text)
}
