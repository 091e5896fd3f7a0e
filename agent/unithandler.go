package agent

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// serveUnits serves the log and exec subresources of the Runners' units, and passes other requests to Config.Handler.
func (a *Agent) serveUnits(w http.ResponseWriter, r *http.Request) {
	subresource, _, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	call := CallOf(r)
	s := a.supervisorOf(call.Resource)
	if s == nil || subresource != "log" && (subresource != "exec" || s.exec == nil || !isExec(r) && a.cfg.Handler != nil) {
		if a.cfg.Handler == nil {
			http.Error(w, fmt.Sprintf("the agent does not serve %s: see Runner.Exec and Config.Handler", subresource), http.StatusNotFound)
			return
		}
		a.cfg.Handler.ServeHTTP(w, r)
		return
	}
	unit := s.find(func(w *worker) bool { return w.unit().GetUID() == call.UID && !w.unbound.isSet() })
	switch {
	case unit == nil:
		http.Error(w, "the agent has not started the unit", http.StatusNotFound)
	case subresource == "log":
		unit.serveLog(w, r)
	default:
		unit.serveExec(w, r)
	}
}

func (w *worker) serveLog(out http.ResponseWriter, r *http.Request) {
	options, err := agentapi.ParseLogOptions(r.URL.Query())
	if err != nil {
		http.Error(out, err.Error(), http.StatusBadRequest)
		return
	}
	if _, end, grown := w.output.extent(); end == 0 && grown == nil && !w.started.Load() { // such as on a machine that took over the name
		http.Error(out, "the agent has no output of the unit", http.StatusNotFound)
		return
	}
	if w.output.copyTo(r.Context(), out, options, http.NewResponseController(out).Flush) != nil {
		panic(http.ErrAbortHandler) // so that the client does not take what it got for the whole log
	}
}

func (w *worker) serveExec(out http.ResponseWriter, r *http.Request) {
	a := w.awaitAttempt(r.Context())
	if a == nil {
		http.Error(out, "the unit is not running", http.StatusBadRequest)
		return
	}
	ExecHandler(func(ctx context.Context, e *Exec) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(a.ctx, cancel)()
		e.Request = e.Request.WithContext(ctx) // for e.Run
		return w.exec(ctx, a, e)
	}).ServeHTTP(out, r)
}

// awaitAttempt returns the running attempt, or nil. It waits briefly, because a unit is reported as Running just before it starts.
func (w *worker) awaitAttempt(ctx context.Context) *attempt {
	ctx, cancel := context.WithTimeout(ctx, minPatience)
	defer cancel()
	for {
		if a := w.running.Load(); a != nil || w.wanted.Err() != nil || !rungroup.Sleep(ctx, 20*time.Millisecond) {
			return a
		}
	}
}
