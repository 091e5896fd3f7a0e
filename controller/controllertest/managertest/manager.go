package managertest

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"strings"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest"
	"k8s.io/client-go/rest"

	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/explore"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/reconciles"
)

// manager is the part of controller-runtime's Manager from which the type of its health checks is inferred. Keelson does not import
// controller-runtime, so that each project keeps its own version.
type manager[Checker any] interface {
	AddHealthzCheck(name string, check Checker) error
	Start(ctx context.Context) error
}

// Manager returns a function for [Operator.Main] or [ControlPlane.Deploy] that runs a controller-runtime manager, of version 0.24 or later:
//
//	managertest.Manager(ctrl.NewManager, ctrl.Options{Scheme: scheme}, func(ctx context.Context, m ctrl.Manager) error {
//		return (&CacheReconciler{Client: m.GetClient()}).SetupWithManager(m)
//	})
//
// At each start it creates a manager, calls setup to add controllers and webhooks, and starts it. It overrides the options that
// would open a socket, the Logger, the WebhookServer and SkipNameValidation. If the options have LeaderElection, an exploration
// tries failovers, and turns the election off in its other runs.
func Manager[Options any, M manager[Checker], Checker ~func(*http.Request) error](
	newManager func(*rest.Config, Options) (M, error), options Options, setup func(ctx context.Context, m M) error,
) func(context.Context, Process) error {
	return func(ctx context.Context, p Process) error {
		options := options
		if err := p.configure(reflect.ValueOf(&options).Elem(), webhookServer[Checker]{p.Webhooks}); err != nil {
			return err
		}
		m, err := newManager(p.REST, options)
		if err != nil {
			return err
		}
		if err := setup(ctx, m); err != nil {
			return err
		}
		return m.Start(ctx)
	}
}

// configure adapts a ctrl.Options to the process.
func (p Process) configure(options reflect.Value, webhooks any) error {
	field := func(path string) reflect.Value { return fieldOf(options, path) }
	isSet := func(path string) bool { return field(path).IsValid() && !field(path).IsZero() }
	values := map[string]any{
		"Logger":                        p.Logger,
		"Controller.Logger":             p.Logger,
		"Controller.SkipNameValidation": new(true),
		"Metrics.BindAddress":           "0",
		"HealthProbeBindAddress":        "0",
		"PprofBindAddress":              "0",
		"WebhookServer":                 webhooks,
		"LeaderElection":                isSet("LeaderElection") && p.elects(),
	}
	if p.explored != nil {
		values["Controller.RecoverPanic"] = new(true)
	}
	if !isSet("LeaderElectionID") {
		values["LeaderElectionID"] = "managertest"
	}
	if !isSet("LeaderElectionNamespace") || p.explored != nil { // the operator's own namespace may not exist
		values["LeaderElectionNamespace"] = "kube-system"
	}
	detach(field("Cache"))
	detach(field("Client"))
	if err := setFields(options, values); err != nil {
		return fmt.Errorf("managertest.Manager: %w", err)
	}
	return nil
}

// detach replaces the maps and nested options below v with copies. A manager writes its defaults, and its own cache, into them.
func detach(v reflect.Value) {
	copyOf := func(original reflect.Value) reflect.Value {
		out := reflect.New(original.Type()).Elem()
		out.Set(original)
		detach(out)
		return out
	}
	switch {
	case !v.CanSet() || v.IsZero():
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			detach(v.Field(i))
		}
	case v.Kind() == reflect.Pointer && strings.HasSuffix(v.Type().Elem().Name(), "Options"):
		v.Set(copyOf(v.Elem()).Addr())
	case v.Kind() == reflect.Map:
		out := reflect.MakeMap(v.Type())
		for key, value := range v.Seq2() {
			out.SetMapIndex(key, copyOf(value))
		}
		v.Set(out)
	}
}

// elects reports whether a process that supports leader election should use it.
func (p Process) elects() bool { return p.explored == nil || p.explored.Elect() }

// webhookServer implements controller-runtime's webhook.Server without a socket. The control plane serves its mux.
type webhookServer[Checker ~func(*http.Request) error] struct{ mux *http.ServeMux }

func (s webhookServer[Checker]) Register(path string, hook http.Handler) { s.mux.Handle(path, hook) }

func (s webhookServer[Checker]) WebhookMux() *http.ServeMux { return s.mux }

func (webhookServer[Checker]) NeedLeaderElection() bool { return false }

func (webhookServer[Checker]) StartedChecker() Checker {
	return func(*http.Request) error { return nil }
}

func (webhookServer[Checker]) Start(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

// Controllers is like [Manager] for Keelson's own controller framework. At each start it creates a manager, and calls setup to add
// controllers.
func Controllers(cfg controller.ManagerConfig, setup func(m *controller.Manager) error) func(context.Context, Process) error {
	return func(ctx context.Context, p Process) error {
		if p.cp == nil {
			return errors.New("managertest.Controllers: want the Process that Deploy passes")
		}
		cfg := cfg
		if cfg.LeaderElection != nil && !p.elects() {
			cfg.LeaderElection = nil
		}
		switch {
		case cfg.Logger != nil:
		case p.explored == nil || p.cp.exploration.Replaying():
			cfg.Logger = zaptest.NewLogger(p.cp.t, zaptest.Level(zap.InfoLevel))
		default:
			cfg.Logger = zap.NewNop()
		}
		user := explore.User()
		if p.cp.role != nil {
			user = p.cp.role.user
		}
		c := p.cp.Faults.Wrap(p.cp.Cluster.ClientFor(user))
		if p.explored != nil {
			c, cfg.Logger = p.explored.Wrap(c), reconciles.Logger(cfg.Logger, p.explored)
		}
		m, err := controller.NewManager(c, cfg)
		if err != nil {
			return err
		}
		if err := setup(m); err != nil {
			return err
		}
		return m.Run(ctx)
	}
}
