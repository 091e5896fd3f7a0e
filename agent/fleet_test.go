package agent_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/scheduler"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

type (
	state struct {
		State string `json:"state,omitempty"`
	}
	machineStatus struct {
		State string            `json:"state,omitempty"`
		GPUs  int64             `json:"gpus,omitempty"`
		Tools map[string]string `json:"tools,omitempty"`
		Disks []string          `json:"disks,omitempty"`
	}
	vmSpec struct {
		Machine string `json:"machine,omitempty"`
	}
	machine = kind.Object[state, machineStatus]
	vm      = kind.Object[vmSpec, state]
)

var (
	machines = kind.Must(kind.Define[state, machineStatus]("example.com/v1", "Machine")).ClusterScoped()
	vms      = kind.Must(kind.Define[vmSpec, state]("example.com/v1", "VM"))
)

// The addresses exist only in a fleet's network in memory.
const (
	apiAddress = "192.0.2.1:6443"
	timeout    = 40 * time.Second
)

// network connects listeners in memory, and can cut a machine off.
type network struct {
	mu        sync.Mutex
	listeners map[string]*memnet.Listener
	conns     map[string][]net.Conn
	cut       map[string]bool
}

func (n *network) listen(address string) net.Listener {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.listeners[address] = memnet.Listen(address)
	return n.listeners[address]
}

func (n *network) dialer(from string) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, _, address string) (net.Conn, error) {
		n.mu.Lock()
		l, cut := n.listeners[address], n.cut[from]
		n.mu.Unlock()
		if l == nil || cut {
			return nil, fmt.Errorf("%s is unreachable", address)
		}
		conn, err := l.Dial(ctx)
		if err == nil {
			n.mu.Lock()
			n.conns[from] = append(n.conns[from], conn)
			n.mu.Unlock()
		}
		return conn, err
	}
}

func (n *network) setCut(cut bool, names ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, name := range names {
		if n.cut[name] = cut; cut {
			for _, conn := range n.conns[name] {
				_ = conn.Close()
			}
		}
	}
}

// fleet is a control plane with agents, in a bubble.
type fleet struct {
	*network
	t           *testing.T
	dataDir     string
	cp          *controlplane.ControlPlane
	stop        func()
	hash, token string
	agents      int
}

func newFleet(t *testing.T) *fleet {
	return &fleet{t: t, network: &network{listeners: map[string]*memnet.Listener{}, conns: map[string][]net.Conn{}, cut: map[string]bool{}}}
}

// inFleet runs a test with a control plane that can be restarted.
func inFleet(t *testing.T, test func(*testing.T, *fleet)) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.dataDir = t.TempDir()
		f.start()
		f.invite()
		test(t, f)
	})
}

func (f *fleet) config(address string) controlplane.Config {
	return controlplane.Config{
		DataDir: f.dataDir, Listener: f.listen(address), Kinds: []*kind.Kind{machines.Kind(), vms.Kind()},
		Agents: []controlplane.Agents{{Kind: machines.Kind(), Units: vms.Kind(), Field: "spec.machine", Subresources: []string{"log"}, Dial: f.dialer("api")}},
		Scheduler: scheduler.Config{Workload: scheduler.Place(vms, machines,
			func(v *vm) *corev1.Pod {
				if v.Status.State == "panic" {
					panic("a bug of the application")
				}
				status := corev1.PodStatus{Phase: corev1.PodPhase(v.Status.State)}
				return &corev1.Pod{ObjectMeta: v.ObjectMeta, Spec: corev1.PodSpec{NodeName: v.Spec.Machine}, Status: status}
			},
			func(m *machine) *corev1.Node { return &corev1.Node{ObjectMeta: m.ObjectMeta} },
			func(ctx context.Context, c client.Client, v *vm, target string) error {
				v = vms.Copy(v)
				v.Spec.Machine = target
				_, err := client.For(c, vms).Update(ctx, v)
				return err
			})},
	}
}

// background runs something until stop is called or the test ends. stop returns its result.
func background(t *testing.T, run func(context.Context) error) (stop func() error) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	done := make(chan error, 1)
	go func() { done <- run(ctx) }()
	stop = sync.OnceValue(func() error { cancel(); return <-done })
	t.Cleanup(func() { _ = stop() })
	return stop
}

func (f *fleet) start() {
	cp, err := controlplane.New(f.config(apiAddress))
	require.NoError(f.t, err)
	stop := background(f.t, cp.Run)
	f.cp, f.stop = cp, func() { require.NoError(f.t, stop()) }
	require.NoError(f.t, cp.Ready(f.t.Context()))
}

func (f *fleet) invite() {
	var err error
	f.hash, err = f.cp.CAHash(f.t.Context())
	require.NoError(f.t, err)
	f.token, err = f.cp.AgentToken(f.t.Context(), machines.Kind(), time.Hour)
	require.NoError(f.t, err)
}

func (f *fleet) agentConfig(name, dir, token string) agent.Config {
	f.agents++
	m := machines.New()
	m.Name, m.Labels, m.Status.State = name, map[string]string{"rack": "1"}, "up"
	return agent.Config{
		Servers: []string{"https://" + apiAddress}, CAHash: f.hash, Token: token, DataDir: dir, Kind: machines.Kind(), Object: m,
		Dial: f.dialer(dir), Listener: f.listen(fmt.Sprintf("192.0.2.%d:10250", 10+f.agents)),
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			switch r.URL.Query().Get("respond") {
			case "redirect":
				http.Redirect(w, r, "/elsewhere", http.StatusFound)
			case "missing":
				http.Error(w, "no such log", http.StatusNotFound)
			default:
				_, _ = fmt.Fprintf(w, "%s: %s %s %s", name, r.Method, r.URL, body)
			}
		}),
	}
}

// member is a running agent with an informer of its VMs.
type member struct {
	*agent.Agent
	dir, address string
	mine         *controller.Informer[*vm]
	stop         func() error
}

func (f *fleet) join(name string) *member { return f.rejoin(name, f.t.TempDir(), f.token) }

func (f *fleet) rejoin(name, dir, token string) *member {
	return f.run(f.agentConfig(name, dir, token))
}

func (f *fleet) run(cfg agent.Config) *member {
	a, err := agent.Join(f.t.Context(), cfg)
	require.NoError(f.t, err)
	m, err := controller.NewManager(a.Client(), controller.ManagerConfig{})
	require.NoError(f.t, err)
	m.AddStandby(a)
	out := &member{
		Agent: a, dir: cfg.DataDir, address: cfg.Listener.Addr().String(),
		mine: controller.SelectedInformer(m, vms, controller.InformerConfig{FieldSelector: "spec.machine=" + cfg.Object.GetName()}),
	}
	out.stop = background(f.t, func(ctx context.Context) error {
		defer func() { _ = a.Close() }()
		return m.Run(ctx)
	})
	pass(time.Second)
	return out
}

func pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func (f *fleet) addVM(name, machine string) {
	v := vms.New()
	v.Namespace, v.Name, v.Spec.Machine = "default", name, machine
	_, err := client.For(f.cp.Client(), vms).Create(f.t.Context(), v)
	require.NoError(f.t, err)
	pass(time.Second)
}

func (f *fleet) vm(name string) *vm {
	v, err := client.For(f.cp.Client(), vms).Get(f.t.Context(), "default", name)
	require.NoError(f.t, err)
	return v
}

func (f *fleet) machine(name string) *machine {
	m, err := client.For(f.cp.Client(), machines).Get(f.t.Context(), "", name)
	require.NoError(f.t, err)
	return m
}

func (f *fleet) events() (out []string) {
	page, err := client.For(f.cp.Client(), kind.Event).List(f.t.Context())
	require.NoError(f.t, err)
	for _, e := range page.Items {
		out = append(out, e.InvolvedObject.Name+": "+e.Message)
	}
	return out
}

func (f *fleet) log(name string) (string, error) {
	r, err := client.For(f.cp.Client(), vms).Stream(f.t.Context(), "default", name, "log", nil)
	if err != nil {
		return "", err
	}
	defer func() { _ = r.Close() }()
	text, err := io.ReadAll(r)
	return string(text), err
}
