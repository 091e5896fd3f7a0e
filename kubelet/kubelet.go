package kubelet

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/image/pullrecord"
	"github.com/keelson-dev/keelson/internal/node/podstate"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/kubelet/csi"
	"github.com/keelson-dev/keelson/kubelet/devices"
	"github.com/keelson-dev/keelson/kubelet/internal/deviceplugin"
	"github.com/keelson-dev/keelson/kubelet/internal/logind"
	kruntime "github.com/keelson-dev/keelson/runtime"
)

// ErrAlreadyRun is returned by a second call of Run: make a new Kubelet.
var ErrAlreadyRun = errors.New("kubelet: Run was called before")

// Kubelet is the agent of one node.
type Kubelet struct {
	client   client.Client
	runtime  kruntime.Runtime
	config   Config
	logger   *zap.Logger
	machine  podstate.Machine
	capacity corev1.ResourceList
	handler  http.Handler
	metrics  *instruments
	pids     containerPIDs
	oomKills *oomWatcher

	remote      bool                // the runtime is a program of its own, and others may use it
	ownsMachine bool                // what the machine runs short of is the node's to deal with
	allocatable corev1.ResourceList // of the capacity, what pods may ask for
	pressure    pressure
	cgroups     nodeCgroups
	puller      puller

	allocating     sync.Mutex  // held while resources are granted to a pod
	resizesPending atomic.Bool // a pod may have a resize that does not fit

	// What is left of the machine; tests have machines of their own.
	machineUsage func() (machineUse, error)
	diskOf       func(path string) (diskUse, error)
	files        fs.FS // of its root

	ran      atomic.Bool
	halting  atomic.Bool
	idPrefix atomic.Pointer[string]

	node         atomic.Pointer[corev1.Node] // as last read; nil before that
	nodeStale    chan struct{}               // a token: write the Node's status now
	admitting    chan struct{}               // a lock: held while a pod of the API is handed to its worker
	mirrorsStale chan struct{}               // a token: compare mirror pods with static pods
	shuttingDown atomic.Bool                 // logind has announced a shutdown
	logindDir    string                      // for a drop-in of logind.conf

	// Set by Run before anything else runs.
	root    *os.Root
	volumes *volumes
	objects *objects
	devices *devices.Manager
	csi     *csi.Manager

	devicePlugins *deviceplugin.Manager

	csiDrivers *csi.Drivers
	pods       *controller.Informer[*corev1.Pod]
	services   *controller.Informer[*corev1.Service]
	recorder   *controller.Recorder
	relists    chan struct{} // a token: list the runtime now
	ended      chan struct{} // a token: a pod needs its volumes no more
	jobs       sync.WaitGroup

	idsMu   sync.Mutex // held while a pod gets a user namespace
	mu      sync.Mutex // held for moments only
	running bool
	workers map[types.UID]*worker
	byName  map[types.NamespacedName]types.UID
}

// New makes an agent for the node that config names, with a runtime that others may use, too. It starts nothing.
func New(c client.Client, rt kruntime.Runtime, config Config) (*Kubelet, error) {
	if c == nil || rt == nil {
		return nil, errors.New("kubelet: a client and a runtime are required")
	}
	if err := config.complete(); err != nil {
		return nil, err
	}
	capacity, err := capacityOf(&config)
	if err != nil {
		return nil, err
	}
	if err := config.claimRoot(); err != nil {
		return nil, err
	}
	metrics := newInstruments()
	k := &Kubelet{
		client: c, runtime: measure(rt, metrics), metrics: metrics, config: config, logger: config.Logger.Named("kubelet").With(zap.String("node", config.NodeName)),
		capacity: capacity, machineUsage: machineUsage, diskOf: diskOf, files: os.DirFS("/"), relists: make(chan struct{}, 1), ended: make(chan struct{}, 1),
		machine: podstate.Machine{
			Base: config.RestartDelay, Limit: config.RestartDelayMax, Reset: config.RestartDelayReset, Hash: podstate.HashOf,
		},
		nodeStale: make(chan struct{}, 1), mirrorsStale: make(chan struct{}, 1), logindDir: logind.DropInDir,
		admitting: make(chan struct{}, 1),
		workers:   map[types.UID]*worker{}, byName: map[types.NamespacedName]types.UID{},
	}
	if owner, ok := rt.(kruntime.MachineOwner); ok {
		k.remote, k.ownsMachine = true, owner.OwnsMachine()
	}
	reporter, ok := rt.(kruntime.CapabilityReporter)
	limited := ok && reporter.Capabilities().EnforcesLimits
	k.oomKills = &oomWatcher{kubelet: k, cgroups: k.remote || limited, wake: make(chan struct{}, 1)}
	if err := k.configureResources(); err != nil {
		return nil, err
	}
	k.recorder = controller.NewRecorder(c, "kubelet", config.NodeName)
	k.handler = newHandler(k)
	return k, nil
}

// Run registers the node and runs its pods until ctx ends; it returns nil then. Containers keep running.
func (k *Kubelet) Run(ctx context.Context) error {
	if k.ran.Swap(true) {
		return ErrAlreadyRun
	}
	root, release, err := k.openRoot()
	if err != nil {
		return fmt.Errorf("kubelet: Config.Root: %w", err)
	}
	defer release()
	closePlugins, err := k.openPlugins(root)
	if err != nil {
		return fmt.Errorf("kubelet: %w", err)
	}
	defer closePlugins()
	ctx, cancel := context.WithCancel(ctx)
	defer k.removeNodeCgroups()
	defer k.jobs.Wait()
	defer cancel()

	spawn := func(f func(context.Context)) { k.jobs.Go(func() { f(ctx) }) }
	k.puller.records = pullrecord.New(root, pullRecordsDir)
	k.objects = &objects{
		client: k.client, logger: k.logger, spawn: spawn, poke: k.objectsChanged,
		entries: map[objectKey]*objectEntry{}, byPod: map[types.UID]map[objectKey]bool{},
	}
	k.volumes = &volumes{
		root: root, path: k.config.Root, client: k.client, name: k.config.NodeName, node: k.allocatable, tokens: map[string]token{}, issued: map[string]*podCertificate{}, places: map[string]place{}, objects: k.lookup,
		support: k.features, warn: k.event, machine: k.files, csi: k.csi, drivers: k.csiDrivers, used: k.writeVolumesInUse, standard: k.config.StandardLayout,
	}
	k.services = controller.NewInformer(k.client, kind.Service, controller.InformerConfig{Logger: k.logger})
	k.pods = controller.NewInformer(k.client, kind.Pod, controller.InformerConfig{
		FieldSelector: "spec.nodeName=" + k.config.NodeName, Logger: k.logger,
	})
	k.pods.OnChange(func(old, new *corev1.Pod) { k.podChanged(ctx, old, new) })
	k.mu.Lock()
	k.root, k.running = root, true
	k.mu.Unlock()
	defer func() {
		k.mu.Lock()
		k.running = false
		k.mu.Unlock()
	}()

	k.startStaticPods(ctx) // before anything can take their sandboxes and files for leftovers
	spawn(k.syncMirrors)
	spawn(k.watchShutdown)
	spawn(func(ctx context.Context) { k.survive(ctx, "recorder", k.recorder.Run) })
	spawn(func(ctx context.Context) { k.survive(ctx, "services", k.services.Run) })
	spawn(func(ctx context.Context) { k.survive(ctx, "pods", k.pods.Run) })
	spawn(k.registerNode)
	spawn(k.heartbeat)
	spawn(k.followEvents)
	spawn(k.oomKills.run)
	spawn(k.rotateLogs)
	spawn(k.watchClock)
	spawn(k.keepPlugins)
	spawn(k.refreshVolumeLimits)
	spawn(k.manageResources)
	k.relist(ctx)
	return nil
}

// survive runs a part that ends only with ctx, and says so when it does not.
func (k *Kubelet) survive(ctx context.Context, part string, run func(context.Context) error) {
	if err := run(ctx); err != nil && ctx.Err() == nil {
		k.logger.Error("part ended", zap.String("part", part), zap.Error(err))
	}
}

// Handler serves what the API server asks of the node: /healthz, /pods, /containerLogs, /exec, /attach, /portForward, /stats/summary, /localVolumes,
// /configz, /logs/, /debug/pprof/, /metrics and /metrics/{resource,cadvisor,probes,slis}. It may
// be used before Run and after it; what needs a pod's worker is answered with 404 then.
func (k *Kubelet) Handler() http.Handler { return k.handler }

func (k *Kubelet) halted() bool { return k.halting.Load() }

func (k *Kubelet) event(pod *corev1.Pod, kind, reason, format string, args ...any) {
	if pod.ResourceVersion != "" || podstate.IsStatic(pod) {
		k.recorder.Event(pod, kind, reason, format, args...)
	}
}

func (k *Kubelet) lookup(ctx context.Context, pod *corev1.Pod) lookup {
	return podObjects{ctx, k.objects, pod.Namespace}
}

// servicesOf is the Services whose variables a pod gets.
func (k *Kubelet) servicesOf(ctx context.Context, pod *corev1.Pod) ([]*corev1.Service, error) {
	if !podstate.IsStatic(pod) { // a static pod starts without the API server
		if err := synced(ctx, "services of namespace", pod.Namespace, k.services.Synced()); err != nil {
			return nil, err
		}
	}
	out := k.services.InNamespace(pod.Namespace)
	if at := k.config.APIServer; at.IsValid() {
		out = slices.DeleteFunc(slices.Clone(out), func(s *corev1.Service) bool { return s.Namespace == "default" && s.Name == "kubernetes" })
		return append(out, &corev1.Service{
			ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "kubernetes"},
			Spec:       corev1.ServiceSpec{ClusterIP: at.Addr().String(), Ports: []corev1.ServicePort{{Name: "https", Port: int32(at.Port()), Protocol: corev1.ProtocolTCP}}},
		}), nil
	}
	if master, ok := k.services.Get("default", "kubernetes"); ok && pod.Namespace != "default" {
		out = append(out, master)
	}
	return out, nil
}

// podChanged hands a change in the API to the pod's worker. It is called from one goroutine, in order.
func (k *Kubelet) podChanged(ctx context.Context, old, new *corev1.Pod) {
	k.admitting <- struct{}{}
	defer func() { <-k.admitting }()
	defer k.retryResizes()
	if isMirror(old) || isMirror(new) {
		rungroup.Notify(k.mirrorsStale)
	}
	if old != nil && (new == nil || new.UID != old.UID) {
		if w := k.worker(old.UID); w != nil {
			w.update(nil, old)
		}
	}
	if new == nil || isMirror(new) {
		return
	}
	if w := k.worker(new.UID); w != nil {
		k.reallocate(w, new)
		w.update(new, nil)
		if old != nil && !(maps.Equal(old.Labels, new.Labels) && maps.Equal(old.Annotations, new.Annotations)) {
			w.objectsChanged() // its volumes may tell them
		}
		return
	}
	k.startPod(ctx, new)
}

func (k *Kubelet) startPod(ctx context.Context, pod *corev1.Pod) {
	w := newWorker(k, pod)
	w.failed = k.rejection(ctx, pod)
	k.employ(ctx, w)
}

// startIfRestored starts a pod that a restore has brought back while its last worker was removing it. No further event would.
func (k *Kubelet) startIfRestored(ctx context.Context, removed *corev1.Pod) {
	k.admitting <- struct{}{}
	defer func() { <-k.admitting }()
	if pod, ok := k.pods.Get(removed.Namespace, removed.Name); ok && pod.UID == removed.UID && k.worker(pod.UID) == nil {
		k.startPod(ctx, pod)
	}
}

func (k *Kubelet) worker(uid types.UID) *worker {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.workers[uid]
}

// employ starts a worker.
func (k *Kubelet) employ(ctx context.Context, w *worker) {
	k.mu.Lock()
	if k.workers[w.uid] != nil {
		k.mu.Unlock()
		return // somebody was quicker
	}
	k.workers[w.uid] = w
	if !w.gone { // a leftover must not hide the pod that has its name now
		k.byName[types.NamespacedName{Namespace: w.pod.Namespace, Name: w.pod.Name}] = w.uid
	}
	k.mu.Unlock()
	k.jobs.Go(func() {
		w.run(ctx)
		pod, _, _ := w.snapshot()
		k.metrics.forget(pod)
		if ctx.Err() != nil {
			return // the agent ends; the pod stays
		}
		k.mu.Lock()
		delete(k.workers, w.uid)
		name := types.NamespacedName{Namespace: pod.Namespace, Name: pod.Name}
		if k.byName[name] == w.uid {
			delete(k.byName, name)
		}
		k.mu.Unlock()
		rungroup.Notify(k.oomKills.wake)
		k.startIfRestored(ctx, pod)
	})
}

func (k *Kubelet) objectsChanged(uid types.UID) {
	if w := k.worker(uid); w != nil {
		w.objectsChanged()
	}
}

// all is the present workers.
func (k *Kubelet) all() []*worker {
	k.mu.Lock()
	defer k.mu.Unlock()
	out := make([]*worker, 0, len(k.workers))
	for _, w := range k.workers {
		out = append(out, w)
	}
	return out
}

// admit tells why a pod can't be run here, or nil: the sum of what pods request must not exceed the node's capacity. A
// pod that this node has begun already is not asked again.
func (k *Kubelet) admit(pod *corev1.Pod) *podstate.Failure {
	if pod.Status.StartTime != nil || pod.DeletionTimestamp != nil || podstate.Terminal(&pod.Status) {
		return nil
	}
	if f := k.pressure.refuse(pod, time.Now()); f != nil {
		return f
	}
	if sc := pod.Spec.SecurityContext; k.remote && sc != nil && len(sc.Sysctls) > 0 {
		_, kernel := machineSystem()
		if f := forbiddenSysctl(pod, k.config.AllowedUnsafeSysctls, kernel); f != nil {
			return f
		}
	}
	return k.admitResources(pod)
}
