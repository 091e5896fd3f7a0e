package systemobjects

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"time"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/store"
)

const (
	// patience bounds how long a caller waits for writes that a stored webhook may hold up.
	patience = 3 * time.Second

	// The least time between two checks of the objects that pods and nodes need to reach the API, and of the others. It keeps members
	// that disagree about an object from overwriting each other at full speed.
	serviceResync = 5 * time.Second
	otherResync   = time.Minute

	rolesTask = "default RBAC roles"
)

// Config describes the control plane whose objects are reconciled. Client, Kinds, Store, Failures and Logger are
// required, and ServiceCIDRs if Services are served. Objects of kinds that are not in Kinds are left out.
type Config struct {
	Client       client.Client
	Kinds        *kind.Set
	Store        *store.Store    // its name is this control plane's, and is empty for as long as it is the only one
	Named        <-chan struct{} // closed once the store has a name
	ServiceCIDRs ServiceCIDRs
	PodCIDRs     []netip.Prefix
	API          *API   // nil if the control plane serves no HTTPS
	DNS          string // the address of the cluster's DNS server, if it has one

	StorageClass bool // create the default StorageClass at the start
	JoinObjects  bool // create the objects that joining nodes need at the start

	Manifest Manifest // applied after the built-in objects

	Failures *rungroup.Failures
	Logger   *zap.Logger
}

// API describes a control plane's HTTPS API.
type API struct {
	Endpoint    netip.AddrPort // where pods and nodes reach it; invalid if they cannot
	ServicePort int32          // the port of the kubernetes Service
	URL         string         // where other machines reach it
	Hosts       []string       // other names and addresses that lead to it, such as a load balancer's

	CA, FrontProxyCA func() []byte          // the current ones, in PEM
	CAChanged        func() <-chan struct{} // returns a channel that is closed when either next changes

	// Authentication replaces the data that aggregated API servers read. Nil means data derived from the CAs.
	Authentication *map[string]string

	// StoreCAs writes the CAs to the store, which a full disk may reject like any other write.
	StoreCAs func(context.Context) error
}

// Reconciler maintains the system objects for one control plane. It is safe for concurrent use.
type Reconciler struct {
	cfg     Config
	client  client.Client
	tasks   chan *task
	started chan struct{} // closed when Started may return
	refused error         // set before started is closed

	storageOnce sync.Once
	storage     *task

	silentSince map[string]time.Time // members that the leader does not hear from; only the endpoints task uses it

	targetPortSet bool // only ensureService uses it

	clusterInfo parsedKubeconfig // only refreshClusterInfo uses it

	manifest *applier
}

// task is a group of objects that is reconciled independently of the others.
type task struct {
	name      string
	reconcile func(context.Context) error
	resync    time.Duration // 0 means until it succeeds once
	tried     chan struct{} // closed after the first attempt
	first     error         // the result of that attempt

	reads         []string // the prefixes of the keys whose changes it waits for after resync; empty means that it does not wait
	probesMembers bool     // its result also depends on which members respond
}

func newTask(name string, resync time.Duration, reconcile func(context.Context) error, reads ...string) *task {
	return &task{name: name, reconcile: reconcile, resync: resync, reads: reads, tried: make(chan struct{})}
}

// refusal returns the error of the first attempt if, in a new cluster, it shows that the application's configuration is wrong.
func (t *task) refusal() error {
	switch {
	case errors.As(t.first, new(invalidManifestError)):
		return fmt.Errorf("%s: %w", t.name, t.first)
	case t.name != manifestTask && (apierrors.IsForbidden(t.first) || apierrors.IsInvalid(t.first)):
		return fmt.Errorf("Admission rejects a built-in object: %s: %w", t.name, t.first)
	}
	return nil
}

// New returns a reconciler. It starts nothing.
func New(cfg Config) *Reconciler {
	r := &Reconciler{cfg: cfg, client: cfg.Client, tasks: make(chan *task, 1), started: make(chan struct{})}
	r.manifest = &applier{client: cfg.Client, store: cfg.Store, log: cfg.Logger, manifest: cfg.Manifest, unapplied: cfg.Manifest}
	r.storage = newTask("default StorageClass", 0, r.ensureStorageClass)
	return r
}

// Run reconciles until ctx is canceled, and returns nil then.
func (r *Reconciler) Run(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	start := func(t *task) { running.Go(func() { r.run(ctx, t) }) }

	// A new cluster has nothing stored that could hold up a write, and is unusable without these objects.
	_, err := client.For(r.client, kind.Namespace).Get(ctx, "", metav1.NamespaceSystem)
	isNew := apierrors.IsNotFound(err)
	waiting := ctx
	if !isNew {
		var cancel context.CancelFunc
		waiting, cancel = context.WithTimeout(ctx, patience)
		defer cancel()
	}
	for _, t := range needed(ctx, r.startupTasks(isNew)) {
		start(t) // in order, since later ones need the namespaces
		select {
		case <-t.tried:
			if isNew && r.cfg.Store.Name() == "" && r.refused == nil {
				r.refused = t.refusal()
			}
		case <-waiting.Done():
		}
	}
	close(r.started)
	select {
	case t := <-r.tasks:
		start(t)
	case <-ctx.Done():
	}
	<-ctx.Done()
	return nil
}

func (r *Reconciler) startupTasks(isNew bool) []*task {
	var tasks []*task
	add := func(wanted bool, name string, resync time.Duration, reconcile func(context.Context) error, reads ...string) {
		if wanted {
			tasks = append(tasks, newTask(name, resync, reconcile, reads...))
		}
	}
	https := r.cfg.API != nil
	service, configMaps := https && r.serves(kind.Service.Kind()), https && r.serves(kind.ConfigMap.Kind())
	add(true, "system namespaces", otherResync, r.ensureNamespaces, defaultNamespaceKey, systemNamespaceKeys)
	add(r.serves(kind.PriorityClass.Kind()), "system priority classes", 0, r.ensurePriorityClasses)
	add(r.serves(kind.ServiceCIDR.Kind()), "ServiceCIDR kubernetes", 0, r.ensureServiceCIDR)
	if https {
		add(true, "CAs in the store", 0, r.cfg.API.StoreCAs)
	}
	add(service, "cluster IP of Service kubernetes", 0, r.moveService)
	add(service, "Service kubernetes", serviceResync, r.ensureService, serviceKey)
	add(configMaps, "ConfigMap "+authenticationMap, serviceResync, r.ensureAuthenticationMap, authenticationKey)
	if (https || r.cfg.Store.Name() != "") && r.servesEndpoints() {
		endpoints := newTask("endpoints of Service kubernetes", serviceResync, r.ensureEndpoints, endpointsKey, sliceKeys)
		endpoints.probesMembers = true
		tasks = append(tasks, endpoints)
	}
	dnsResync := serviceResync
	if !r.dnsEndpoint().IsValid() {
		dnsResync = 0 // it only cleans up after an earlier configuration
	}
	add(service && r.servesEndpoints(), "Service "+dnsName, dnsResync, r.ensureDNS, dnsServiceKey, dnsSliceKeys, sliceKeys)
	add(configMaps, "ConfigMap cluster-info", serviceResync, r.refreshClusterInfo, clusterInfoKey, endpointsKey, sliceKeys)
	if r.cfg.StorageClass {
		r.storageOnce.Do(func() { tasks = append(tasks, r.storage) })
	}
	tasks = append(tasks, newTask(rolesTask, 0, func(ctx context.Context) error { return authz.Reconcile(ctx, r.client) }))
	if r.cfg.JoinObjects {
		tasks = append(tasks, newTask("objects for joining nodes", 0, r.ensureJoinObjects))
	}
	apply := newTask(manifestTask, 0, r.manifest.applyAll)
	tasks = append(tasks, apply)
	if !isNew {
		tasks = append(tasks, r.manifest.newRevocationTask(apply))
	}
	return tasks
}

func (r *Reconciler) serves(k *kind.Kind) bool {
	_, ok := r.cfg.Kinds.Find(k)
	return ok
}

func (r *Reconciler) servesEndpoints() bool {
	return r.serves(kind.Endpoints.Kind()) && r.serves(kind.EndpointSlice.Kind())
}

func (r *Reconciler) run(ctx context.Context, t *task) {
	var tried sync.Once
	for {
		before := r.currentInputs()
		rungroup.Retry(ctx, func() bool {
			err := t.reconcile(ctx)
			if ctx.Err() == nil {
				r.cfg.Failures.Report(t.name, err)
			}
			tried.Do(func() { t.first = err; close(t.tried) })
			return err == nil
		})
		if t.resync == 0 || !rungroup.Sleep(ctx, t.resync) {
			return
		}
		r.awaitChange(ctx, t, before)
	}
}

// Started waits until every group of objects has been attempted once, or for a few seconds if the cluster has data that
// could delay them. It fails if admission rejects an object of a new cluster: only the application's configuration can
// cause that.
func (r *Reconciler) Started(ctx context.Context) error {
	select {
	case <-r.started:
		return r.refused
	case <-ctx.Done():
		return ctx.Err()
	}
}

// EnsureStorageClass gives a cluster that has no StorageClass the default one. It waits a few seconds at most; if the
// write fails, Run retries it.
func (r *Reconciler) EnsureStorageClass(ctx context.Context) {
	r.storageOnce.Do(func() { r.tasks <- r.storage })
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	select {
	case <-r.storage.tried:
	case <-ctx.Done():
	}
}
