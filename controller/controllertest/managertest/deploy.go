package managertest

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/go-logr/logr"
	"github.com/go-logr/logr/testr"
	authenticationv1 "k8s.io/api/authentication/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/explore"
	"github.com/keelson-dev/keelson/internal/collection/syncmap"
)

// Process holds the values that a manager needs for one start.
type Process struct {
	REST     *rest.Config   // for ctrl.NewManager
	Webhooks *http.ServeMux // for the WebhookMux of its webhook server
	Logger   logr.Logger    // for its Logger; without it, Explore does not see reconcile errors and panics

	cp       *ControlPlane
	explored *explore.Process // nil outside controllertest.Explore
}

// Deploy runs main in a new goroutine until the test ends. [Manager] and [Controllers] return such a function. Any other one must make its
// requests with Process.REST, with or without impersonation, and run until its context ends.
//
// In a scenario of [controllertest.Explore], main is the code under test and is called again after each crash. Its webhooks
// keep responding in between. Leave RecoverPanic on, so that a panic in a reconciler becomes a finding; a panic in any other
// goroutine of the manager crashes the test binary.
func (cp *ControlPlane) Deploy(main func(ctx context.Context, p Process) error) {
	if cp.exploration == nil {
		cp.Run(func(ctx context.Context) error {
			return main(ctx, Process{cp.REST, cp.Webhooks, testr.NewWithInterface(cp.t, testr.Options{}), cp, nil})
		})
		return
	}
	cp.exploration.Deploy(cp.explored(main))
}

// DeployPrevious adds the previous version of the deployed manager to a scenario of [controllertest.Explore]. The runs of the fault
// class upgrade start with it, and switch to the version of Deploy after one of the steps. Both versions have the same CRDs.
func (cp *ControlPlane) DeployPrevious(main func(ctx context.Context, p Process) error) {
	cp.t.Helper()
	if cp.exploration == nil {
		cp.t.Fatal("managertest: DeployPrevious works only in a scenario of controllertest.Explore")
	}
	cp.exploration.DeployPrevious(cp.explored(main))
}

func (cp *ControlPlane) explored(main func(context.Context, Process) error) func(context.Context, *explore.Process) error {
	return func(ctx context.Context, process *explore.Process) error {
		log := &reconcileLog{process: process}
		if cp.exploration.Replaying() {
			log.next = testr.NewWithInterface(cp.t, testr.Options{})
		}
		p := Process{rest.AnonymousClientConfig(cp.REST), cp.processes.newMux(), logr.New(log), cp, process}
		p.REST.BearerToken = rand.Text()
		cp.processes.byToken.Store(p.REST.BearerToken, process)
		return main(ctx, p)
	}
}

// processes routes requests to and from the deployed managers.
type processes struct {
	byToken syncmap.Map // *explore.Process

	mu       sync.Mutex
	webhooks []*http.ServeMux // of each start; the latest one that has a path serves it
}

// Authenticate implements authn.Authenticator. The user's UID is the token. A user whom a process impersonates gets it as an extra value.
func (p *processes) Authenticate(r *http.Request) (authn.User, bool, error) {
	user := explore.User()
	user.UID = strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
	_, ok := p.byToken.Load(user.UID)
	if ok && r.Header.Get(authenticationv1.ImpersonateUserHeader) != "" {
		r.Header.Set(authenticationv1.ImpersonateUserExtraHeaderPrefix+explore.ExtraKey, user.UID)
	}
	return user, ok, nil
}

// of returns the process that makes a user's request, or nil.
func (p *processes) of(user authn.User) *explore.Process {
	process, _ := p.byToken.Load(cmp.Or(strings.Join(user.Extra[explore.ExtraKey], ""), user.UID))
	found, _ := process.(*explore.Process)
	return found
}

// newMux returns a mux for one start of a manager. Starts cannot share one, because a mux panics if a path is registered twice.
func (p *processes) newMux() *http.ServeMux {
	p.mu.Lock()
	defer p.mu.Unlock()
	mux := http.NewServeMux()
	p.webhooks = append(p.webhooks, mux)
	return mux
}

// muxFor returns the latest mux that has a request's path, or fallback.
func (p *processes) muxFor(r *http.Request, fallback *http.ServeMux) *http.ServeMux {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, mux := range slices.Backward(p.webhooks) {
		if _, pattern := mux.Handler(r); pattern != "" {
			return mux
		}
	}
	return fallback
}

// route serves the webhooks of the deployed managers, and others from fallback.
func (p *processes) route(fallback *http.ServeMux) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { p.muxFor(r, fallback).ServeHTTP(w, r) })
}

// reconcileLog is a log destination that tells a run about the reconciles, errors and panics that controller-runtime logs.
type reconcileLog struct {
	process                     *explore.Process
	next                        logr.Logger
	controller, namespace, name string
}

func (l *reconcileLog) Init(logr.RuntimeInfo) {}

func (l *reconcileLog) Enabled(int) bool { return true }

func (l *reconcileLog) WithName(name string) logr.LogSink {
	next := *l
	next.next = l.next.WithName(name)
	return &next
}

func (l *reconcileLog) WithValues(values ...any) logr.LogSink {
	next := *l
	next.next = l.next.WithValues(values...)
	for i := 0; i+1 < len(values); i += 2 {
		text, _ := values[i+1].(string)
		if key, ok := values[i+1].(types.NamespacedName); ok && next.name == "" { // of a custom LogConstructor
			next.namespace, next.name = key.Namespace, key.Name
		}
		switch values[i] {
		case "controller":
			next.controller = text
		case "namespace":
			next.namespace = text
		case "name":
			next.name = text
		}
	}
	return &next
}

func (l *reconcileLog) key() string {
	return l.controller + " " + strings.TrimPrefix(l.namespace+"/"+l.name, "/")
}

func (l *reconcileLog) Info(level int, message string, values ...any) {
	l.next.V(level).Info(message, values...)
	if message == "Reconciling" {
		l.process.Reconciling(l.key())
	}
}

func (l *reconcileLog) Error(err error, message string, values ...any) {
	l.next.Error(err, message, values...)
	switch {
	case message == "Observed a panic":
		var text []string
		for i := 0; i+1 < len(values); i += 2 {
			if values[i] == "panic" || values[i] == "stacktrace" {
				text = append(text, fmt.Sprint(values[i+1]))
			}
		}
		l.process.Panicked(strings.Join(text, "\n"))
	case message != "Reconciler error":
		l.process.Logged(err)
	case err == nil || strings.HasPrefix(err.Error(), "terminal error"):
	case strings.HasPrefix(err.Error(), "panic: "):
		l.process.Panicked(err.Error())
	default:
		l.process.Failed(l.key(), err)
	}
}
