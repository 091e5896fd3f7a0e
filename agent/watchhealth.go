package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"
	authorizationv1 "k8s.io/api/authorization/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

const (
	// watchPatience is how long the agent may lack a watch of its units while its heartbeats succeed. It exceeds the 30 s that an informer
	// may pause between two attempts.
	watchPatience = 45 * time.Second

	// steadyWatch is how long a watch must stay open to count, since a server can accept one and fail it at once.
	steadyWatch = time.Second
)

// watchHealth is the client of a supervisor's informer, and decides from its requests whether the agent follows its units.
type watchHealth struct {
	*pacer
	link *link
	kind *kind.Kind
	log  *zap.Logger

	mu         sync.Mutex
	ended      bool           // the agent stops, and no longer needs a watch
	current    *observedWatch // the open watch, or nil
	since      time.Time      // since when the agent has had heartbeats but no steady watch; zero while it has one
	failure    error          // of the last request since then; nil if none has returned
	undeclared bool           // that failure means that the control plane has no units of the kind
	problem    string         // once set, it stays the same until a watch is steady, since each change is written to the store
}

// begin is called before the informer's first request, which may never return.
func (h *watchHealth) begin() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.since = time.Now()
}

// end is called before the informer stops. The heartbeats then continue for as long as the units take to stop.
func (h *watchHealth) end() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ended = true
}

func (h *watchHealth) Do(ctx context.Context, req *client.Request) (*client.Response, error) {
	response, err := h.pacer.Do(ctx, req)
	if err != nil {
		h.noteFailure(ctx, err)
	}
	return response, err
}

func (h *watchHealth) Watch(ctx context.Context, req *client.Request) (client.Watcher, error) {
	watcher, err := h.pacer.Watch(ctx, req)
	if err != nil {
		h.noteFailure(ctx, err)
		return nil, err
	}
	w := &observedWatch{Watcher: watcher, health: h}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.current = w
	w.steady = time.AfterFunc(steadyWatch, func() { h.noteSteady(w) })
	return w, nil
}

// observedWatch tells a watchHealth when it ends.
type observedWatch struct {
	client.Watcher
	health *watchHealth
	steady *time.Timer
}

func (w *observedWatch) Next(ctx context.Context) (client.Event, error) {
	event, err := w.Watcher.Next(ctx)
	if err != nil {
		w.health.noteFailure(ctx, err)
	}
	return event, err
}

func (w *observedWatch) Close() error {
	w.steady.Stop()
	h := w.health
	h.mu.Lock()
	h.current = nil
	if h.since.IsZero() {
		h.since = time.Now()
	}
	h.mu.Unlock()
	return w.Watcher.Close()
}

func (h *watchHealth) noteSteady(w *observedWatch) {
	h.mu.Lock()
	recovered := h.current == w && h.problem != ""
	if h.current == w {
		h.since, h.failure, h.undeclared, h.problem = time.Time{}, nil, false, ""
	}
	h.mu.Unlock()
	if recovered {
		h.log.Info("the agent follows its units again", zap.Stringer("resource", h.kind))
		rungroup.Notify(h.link.stateChanged)
	}
}

func (h *watchHealth) noteFailure(ctx context.Context, err error) {
	undeclared := (apierrors.IsForbidden(err) || apierrors.IsNotFound(err)) && h.isUndeclared(ctx)
	h.mu.Lock()
	if h.since.IsZero() || h.undeclared || undeclared {
		h.since = time.Now()
	}
	h.current, h.failure, h.undeclared = nil, err, undeclared
	if undeclared {
		h.problem = ""
	}
	due := h.isDue()
	h.mu.Unlock()
	if due { // the next heartbeat can be far away
		rungroup.Notify(h.link.stateChanged)
	}
}

// isUndeclared reports whether no authorizer has an opinion on the agent's list. A control plane allows it for each kind in Agents.Runs,
// so the runner is for a kind that it does not have yet, as during an upgrade. The agent then misses no unit.
func (h *watchHealth) isUndeclared(ctx context.Context) bool {
	reviews, err := kind.Describe[*authorizationv1.SelfSubjectAccessReview](kind.Kind{
		Group: authorizationv1.GroupName, Version: "v1", Name: "SelfSubjectAccessReview",
	})
	if err != nil {
		return false
	}
	review := reviews.New()
	review.Spec.ResourceAttributes = &authorizationv1.ResourceAttributes{
		Verb: string(client.List), Group: h.kind.Group, Version: h.kind.Version, Resource: h.kind.Plural,
		FieldSelector: &authorizationv1.FieldSelectorAttributes{RawSelector: agentapi.UnitField + "=" + h.link.id.Name},
	}
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	response, err := h.pacer.Do(ctx, &client.Request{Verb: client.Create, Kind: reviews.Kind(), Object: review})
	if err != nil {
		return false
	}
	review, ok := response.Object.(*authorizationv1.SelfSubjectAccessReview)
	return ok && !review.Status.Allowed && !review.Status.Denied && review.Status.EvaluationError == ""
}

// excuse restarts the watchPatience period after a heartbeat has failed, since an outage of the control plane is not the agent's fault. It
// keeps a problem that the control plane already knows about.
func (h *watchHealth) excuse(reported string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.since.IsZero() {
		h.since = time.Now()
	}
	if h.problem != reported {
		h.problem = ""
	}
}

// isDue reports whether watchPatience has elapsed, and there is no problem yet. The caller holds the mutex.
func (h *watchHealth) isDue() bool {
	overdue := !h.ended && !h.since.IsZero() && time.Since(h.since) >= watchPatience
	return overdue && !h.undeclared && h.problem == ""
}

// check returns why the agent does not follow its units, or "".
func (h *watchHealth) check() string {
	h.mu.Lock()
	begins := h.isDue()
	if begins {
		why := cmp.Or(h.failure, errors.New("the request has no response"))
		h.problem = fmt.Sprintf("%s%s: %v", agentapi.WatchProblem, h.kind, why)
	}
	problem := h.problem
	h.mu.Unlock()
	if begins {
		h.log.Error("the agent takes no new units", zap.String("problem", problem))
	}
	return problem
}

// watchProblem returns why the agent does not follow the units of some kind, or "".
func (a *Agent) watchProblem() string {
	for _, s := range a.supervisors {
		if problem := s.health.check(); problem != "" {
			return problem
		}
	}
	return ""
}
