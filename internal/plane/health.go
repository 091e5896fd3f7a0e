package plane

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/wire"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// startupChecks returns the health checks by which kube-apiserver reports its startup steps, each for the equivalent step
// here. They are advisory: a slow start is no reason for a restart, and the check named caches already holds up /readyz.
func (c *Core) startupChecks() []wire.Check {
	checks := []wire.Check{
		{Name: "log", Run: (&logCheck{log: c.log}).run, Advisory: true},
		{Name: "informer-sync", Run: c.checkStarted, Advisory: true, ReadyOnly: true},
	}
	hooks := func(resource string, run func(context.Context) error, names string) {
		for name := range strings.FieldsSeq(names) {
			if c.Serves(resource) {
				checks = append(checks, wire.Check{Name: "poststarthook/" + name, Run: run, Advisory: true})
			}
		}
	}
	// objects reports on a task of package systemobjects.
	objects := func(task string) func(context.Context) error {
		return func(ctx context.Context) error { return errors.Join(c.checkStarted(ctx), c.Failures.Of(task)) }
	}
	hooks("namespaces", c.checkStarted, "start-apiserver-admission-initializer generic-apiserver-start-informers storage-readiness")
	hooks("customresourcedefinitions.apiextensions.k8s.io", c.checkStarted, "start-apiextensions-informers start-apiextensions-controllers crd-informer-synced")
	hooks("namespaces", objects("system namespaces"), "start-system-namespaces-controller")
	hooks("namespaces", objects("default RBAC roles"), "rbac/bootstrap-roles")
	hooks("priorityclasses.scheduling.k8s.io", objects("system priority classes"), "scheduling/bootstrap-system-priority-classes")
	hooks("services", objects("Service kubernetes"), "bootstrap-controller")
	hooks("services", objects("cluster IP of Service kubernetes"), "start-service-ip-repair-controllers")
	hooks("configmaps", objects("ConfigMap extension-apiserver-authentication"), "start-cluster-authentication-info-controller")
	if apiServices := "apiservices.apiregistration.k8s.io"; c.Serves(apiServices) {
		registered := c.aggregatorCheck()
		hooks(apiServices, registered, `start-kube-aggregator-informers apiservice-registration-controller apiservice-status-local-available-controller
			apiservice-status-remote-available-controller apiservice-openapi-controller kube-apiserver-autoregistration`)
		checks = append(checks, wire.Check{Name: "autoregister-completion", Run: registered, Advisory: true})
	}
	return checks
}

// checkStarted passes once the caches, with those of CRDs, are filled and the API server's controllers run.
func (c *Core) checkStarted(context.Context) error {
	if !rungroup.IsClosed(c.ready) {
		return errors.New("the control plane is starting")
	}
	return nil
}

// aggregatorCheck returns a check that passes once the aggregation controller, which does the work of all of upstream's aggregation
// controllers, has registered the core group.
func (c *Core) aggregatorCheck() func(context.Context) error {
	var passed atomic.Bool
	return func(ctx context.Context) error {
		if err := c.checkStarted(ctx); err != nil || passed.Load() {
			return err
		}
		k, _ := c.Kinds.ByResource(schema.GroupVersionResource{Group: "apiregistration.k8s.io", Version: "v1", Resource: "apiservices"})
		get := &client.Request{Verb: client.Get, Kind: k, Name: "v1."}
		get.List.ResourceVersion = "0" // from the cache, so that it does not wait for a quorum
		_, err := c.As("apiserver").Do(ctx, get)
		passed.Store(err == nil)
		return err
	}
}

// logCheck fails when the logger has been blocked for two minutes. It flushes the logger at most once a minute.
type logCheck struct {
	log *zap.Logger

	mu      sync.Mutex
	began   time.Time // of the last flush
	pending bool
}

func (l *logCheck) run(context.Context) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch since := time.Since(l.began); {
	case l.pending && since > 2*time.Minute:
		return errors.New("logging is blocked")
	case !l.pending && since > time.Minute:
		l.began, l.pending = time.Now(), true
		go func() {
			_ = l.log.Sync() // terminals and pipes return an error, but do not block
			l.mu.Lock()
			defer l.mu.Unlock()
			l.pending = false
		}()
	}
	return nil
}
