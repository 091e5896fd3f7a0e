package container

import (
	"context"
	"errors"
	"fmt"
	"io"
	"reflect"
	goruntime "runtime"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/container/internal/shares"
	"github.com/keelson-dev/keelson/internal/host/reexec"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	kruntime "github.com/keelson-dev/keelson/runtime"
	"github.com/keelson-dev/keelson/runtime/cri"
	"github.com/keelson-dev/keelson/runtime/process"
)

// Host specifies which runtime runs an agent's containers. All runners of an agent share one Host. It is read when the agent joins, so
// flags can set it. The zero value runs processes with runtime/process, which needs process.Main as the first call in main.
type Host struct {
	// Endpoint is the socket of a CRI runtime, such as /run/containerd/containerd.sock. No kubelet may use the same runtime, since it would
	// remove the containers.
	//
	// containerd before 1.6.22 can drop the end of a container's output.
	Endpoint string

	// Open returns any other runtime, such as one from driver.New. dir is for its state, and exists. The agent calls Open at each start,
	// again after an error, and closes the runtime when it stops.
	Open func(ctx context.Context, dir string) (kruntime.Runtime, error)

	// PullTimeout limits the pull of one image, excluding the wait for other pulls. 0 means 30 minutes.
	PullTimeout time.Duration
}

// Runner returns a runner that runs each unit as the container that describe returns. describe is called often and concurrently, must
// depend only on the unit and on what is fixed in the agent's process, and must not change the unit.
//
// A change of the unit's spec restarts it if its policy is Always and its Spec changes, once the new image is pulled. The caller may
// replace Restarts, wrap Prepare and Run, and set the fields that Runner leaves zero. With Spec.Outlives, Run is also called to adopt a
// container, which [Adopted] reports, and nothing else may write to Task.Log while it runs.
func Runner[U kind.Instance](host *Host, units kind.Type[U], describe func(U) Spec) agent.Runner[U] {
	r := agent.Runner[U]{Kind: units}
	private.Of(&r).Backend = (*backend)(host)
	if units.Kind() == nil || describe == nil {
		return r
	}
	statusOf, _ := agentapi.LocateStatus[agent.UnitStatus](units.Kind().GoType()) // Join reports the error
	unitOf := func(t *agent.Task[U]) *unit {
		return &unit{
			Spec: describe(t.Unit), namespace: t.Unit.GetNamespace(), name: t.Unit.GetName(), policy: statusOf(t.Unit).Policy,
			dataDir: t.DataDir, newData: t.NewData, tokenDir: t.TokenDir, status: *statusOf(t.Unit),
			workDir: t.Dir, log: t.Log, mask: t.Mask, secret: t.Secret, restart: t.Restart, cache: t.Cache, sharedCache: t.SharedCache,
			follow: func(ctx context.Context, changed func()) {
				for range t.Changes(ctx) {
					changed()
				}
			},
		}
	}
	r.Prepare = func(ctx context.Context, t *agent.Task[U]) error { return engineOf(ctx).prepare(ctx, unitOf(t)) }
	r.Run = func(ctx context.Context, t *agent.Task[U]) error { return engineOf(ctx).run(ctx, unitOf(t)) }
	r.Exec = func(ctx context.Context, _ *agent.Task[U], e *agent.Exec) error { return execute(ctx, e) }
	r.Restarts = func(started, changed U) bool {
		return statusOf(started).Policy.Restart == agent.Always && !reflect.DeepEqual(describe(started), describe(changed))
	}
	return replaceable(r, unitOf)
}

// Adopted reports whether ctx belongs to a call of Runner.Run for a container that an earlier agent has created. A wrapper of Run must then
// skip its usual work before a start, since the container may be using its files.
func Adopted(ctx context.Context) bool {
	handle := agentapi.RunOf(ctx)
	return handle != nil && handle.Adopted()
}

// unit is an agent.Task without its type parameter.
type unit struct {
	Spec
	namespace, name string
	policy          agent.Policy
	status          agent.UnitStatus
	tokenDir        string

	dataDir string
	newData bool
	workDir string
	log     io.Writer
	mask    func(secret string)
	secret  func(ctx context.Context, name string) (*corev1.Secret, error)
	follow  func(ctx context.Context, changed func())
	restart func(why string)

	cache, sharedCache func(ctx context.Context, key string, fill func(context.Context, string) error) (string, error)
}

// backend implements agentapi.Backend.
type backend Host

func (b *backend) NewEngine(cfg agentapi.EngineConfig) (agentapi.Engine, error) {
	if b == nil {
		return nil, errors.New("container.Runner: the host is nil: pass &container.Host{} for processes")
	}
	if b.Endpoint != "" && b.Open != nil {
		return nil, fmt.Errorf("container.Host: Open and Endpoint (%q) are both set: set only one of them", b.Endpoint)
	}
	if b.PullTimeout < 0 {
		return nil, fmt.Errorf("container.Host: PullTimeout is %s, want a positive duration, or 0 for the default", b.PullTimeout)
	}
	if processes := b.Endpoint == "" && b.Open == nil; processes && !reexec.Allowed() {
		return nil, errors.New("container.Host: units run as processes, which this binary must supervise: " +
			"call process.Main() of github.com/keelson-dev/keelson/runtime/process first in main, or in TestMain")
	}
	return &engine{
		EngineConfig: cfg, host: Host(*b), connected: make(chan struct{}), opened: make(chan struct{}), exits: newExits(),
		copiers: shares.New(goruntime.GOMAXPROCS(0) / 4),
	}, nil
}

func engineOf(ctx context.Context) *engine { return agentapi.RunOf(ctx).Engine().(*engine) }

// open opens the runtime. Processes do not see the agent's dataDir.
func (h *Host) open(ctx context.Context, dir, dataDir string, log *zap.Logger) (kruntime.Runtime, error) {
	switch {
	case h.Open != nil:
		return h.Open(ctx, dir)
	case h.Endpoint != "":
		return cri.Dial(ctx, h.Endpoint, cri.Config{Logger: log})
	}
	return process.New(process.Config{Root: dir, Hidden: dataDir, Logger: log})
}
