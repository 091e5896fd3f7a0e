package driver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	kruntime "github.com/keelson-dev/keelson/runtime"
	"github.com/keelson-dev/keelson/runtime/internal/addresspool"
)

// closeGrace is the grace period of the tasks that Close stops.
const closeGrace = 2 * time.Second

// Config configures a Runtime. The zero value works.
type Config struct {
	// Name appears in the node's containerRuntimeVersion and in container IDs. Empty means "driver".
	Name string

	// Dir keeps the state of pods across restarts, for one Runtime at a time. Empty means that the state is kept in memory.
	// A Recoverer needs it.
	Dir string

	// Addresses gives each pod an address of its own, which the driver must make reachable. On Linux, any prefix inside
	// 127.0.0.0/8 is reachable from the same machine; Services then need keelson.Config.EmbeddedNetwork. The zero value
	// means that pods have the node's address.
	Addresses netip.Prefix

	// EnforcesLimits declares that the driver enforces Container.MilliCPU, MemoryBytes and Processes, or fails to start the container.
	// False means that units with limits are rejected. Pods are not affected.
	EnforcesLimits bool

	// Logger receives errors that no call returns. Nil means no logging.
	Logger *zap.Logger
}

// Runtime is a CRI runtime that runs containers with a Driver. It implements runtime.Runtime and runtime.Streamer.
type Runtime struct {
	driver    Driver
	config    Config
	addresses *addresspool.Pool // nil: pods have the node's address
	feed      kruntime.Feed

	life  context.Context // canceled by Close
	end   context.CancelFunc
	waits sync.WaitGroup // one for each task

	mu     sync.Mutex
	closed bool
	pods   map[string]*pod
	owners map[string]*pod  // by container ID
	tasks  map[string]*task // by container ID, while they run
}

var (
	_ kruntime.Runtime            = (*Runtime)(nil)
	_ kruntime.Streamer           = (*Runtime)(nil)
	_ kruntime.CapabilityReporter = (*Runtime)(nil)
	_ kruntime.Meter              = (*Runtime)(nil)
)

// New returns a runtime with the pods that an earlier one left in Config.Dir. ctx limits their recovery. Close the runtime after
// the node that uses it has stopped.
func New(ctx context.Context, driver Driver, config Config) (*Runtime, error) {
	if driver == nil {
		return nil, errors.New("driver: New needs a Driver")
	}
	if _, ok := driver.(Recoverer); ok && config.Dir == "" {
		return nil, errors.New("driver: Config.Dir is empty: a Recoverer needs a directory, or its tasks are forgotten at a restart")
	}
	config.Name = cmp.Or(config.Name, "driver")
	config.Logger = cmp.Or(config.Logger, zap.NewNop())
	r := &Runtime{driver: driver, config: config, pods: map[string]*pod{}, owners: map[string]*pod{}, tasks: map[string]*task{}}
	if prefix := config.Addresses; prefix != (netip.Prefix{}) {
		if !prefix.IsValid() || prefix.Addr().BitLen()-prefix.Bits() < 2 {
			return nil, fmt.Errorf("driver: Config.Addresses is %s: want a prefix with at least four addresses", prefix)
		}
		r.addresses = addresspool.New(prefix)
	}
	r.life, r.end = context.WithCancel(context.Background())
	if err := r.restore(ctx); err != nil {
		r.end()
		r.waits.Wait()
		return nil, fmt.Errorf("driver: %w", err)
	}
	return r, nil
}

// Close stops all tasks, with a grace period of two seconds. The tasks of a Recoverer keep running instead.
func (r *Runtime) Close(ctx context.Context) error {
	r.mu.Lock()
	r.closed = true
	pods := slices.Collect(maps.Values(r.pods))
	r.mu.Unlock()

	_, outlive := r.driver.(Recoverer)
	errs := make([]error, len(pods))
	var stopping sync.WaitGroup
	for i, p := range pods {
		stopping.Go(func() {
			if errs[i] = p.busy.lock(ctx); errs[i] != nil { // a container may be starting
				return
			}
			defer p.busy.unlock()
			if !outlive && r.life.Err() == nil {
				errs[i] = r.stopTasks(ctx, p, closeGrace)
			}
		})
	}
	stopping.Wait()
	r.mu.Lock()
	r.end()
	r.mu.Unlock()
	r.feed.Close()
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("driver: close: %w", err)
	}
	r.waits.Wait()
	return nil
}

// available returns an error if ctx is done or the runtime is closed.
func (r *Runtime) available(ctx context.Context) error {
	if ctx.Err() != nil {
		return contextError(ctx)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return errClosed()
	}
	return nil
}

func errClosed() error { return status.Error(codes.Unavailable, "the runtime is closed") }

func contextError(ctx context.Context) error { return status.FromContextError(ctx.Err()).Err() }

// Version implements CRI.
func (r *Runtime) Version(ctx context.Context, _ string) (*runtimeapi.VersionResponse, error) {
	if err := r.available(ctx); err != nil {
		return nil, err
	}
	return &runtimeapi.VersionResponse{Version: "0.1.0", RuntimeName: r.config.Name, RuntimeVersion: "0.1.0", RuntimeApiVersion: "v1"}, nil
}

// Status implements CRI.
func (r *Runtime) Status(ctx context.Context, _ bool) (*runtimeapi.StatusResponse, error) {
	if err := r.available(ctx); err != nil {
		return nil, err
	}
	return &runtimeapi.StatusResponse{Status: &runtimeapi.RuntimeStatus{Conditions: []*runtimeapi.RuntimeCondition{
		{Type: runtimeapi.RuntimeReady, Status: true}, {Type: runtimeapi.NetworkReady, Status: true},
	}}}, nil
}

// RuntimeConfig implements CRI. It names no cgroup driver, so the kubelet creates no cgroups.
func (r *Runtime) RuntimeConfig(context.Context) (*runtimeapi.RuntimeConfigResponse, error) {
	return &runtimeapi.RuntimeConfigResponse{}, nil
}

// UpdateRuntimeConfig implements CRI. Pod addresses come from Config.Addresses, not from the node's pod CIDR.
func (r *Runtime) UpdateRuntimeConfig(context.Context, *runtimeapi.RuntimeConfig) error { return nil }

// GetContainerEvents implements CRI.
func (r *Runtime) GetContainerEvents(ctx context.Context, events chan *runtimeapi.ContainerEventResponse,
	established func(runtimeapi.RuntimeService_GetContainerEventsClient)) error {
	return r.feed.Stream(ctx, events, func() {
		if established != nil {
			established(nil)
		}
	})
}
