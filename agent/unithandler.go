package agent

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent/internal/unitlog"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/logstream"
)

// serveUnits serves the log, exec and dial subresources of the Runners' units, and passes other requests to Config.Handler.
func (a *Agent) serveUnits(w http.ResponseWriter, r *http.Request) {
	subresource, _, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	call := CallOf(r)
	if subresource == agentapi.ArchiveSubresource && call.Resource == a.id.Resource {
		a.data.serveArchive(w, r)
		return
	}
	s := a.supervisorOf(call.Resource)
	if subresource == agentapi.DataSizesPath && call.Resource == a.id.Resource {
		a.sizes.ServeHTTP(w, r)
		return
	}
	if s != nil && subresource == duplex.DialSubresource {
		s.serveDial(w, r)
		return
	}
	if s != nil && subresource == agentapi.ConnectionsPath {
		s.serveConnections(w)
		return
	}
	byRunner := s != nil && (subresource == "log" || (subresource == "exec" && s.exec != nil && (isExec(r) || a.cfg.Handler == nil)))
	if !byRunner {
		if a.cfg.Handler == nil {
			http.Error(w, fmt.Sprintf("the agent does not serve %s: see Runner.Exec and Config.Handler", subresource), http.StatusNotFound)
			return
		}
		a.cfg.Handler.ServeHTTP(w, r)
		return
	}
	unit := s.find(func(w *worker) bool { return w.unit().GetUID() == call.UID && !w.unbound.isSet() })
	switch {
	case subresource == "exec":
		serveExec(w, r, unit)
	case unit != nil && !unit.finished.isSet():
		s.serveLog(w, r, unit.unit(), unit.output)
	default:
		s.serveClosedLog(w, r, call.UID)
	}
}

// serveClosedLog serves the log of a unit that has no running worker.
func (s *supervisor) serveClosedLog(w http.ResponseWriter, r *http.Request, uid types.UID) {
	if !s.synced.isSet() {
		http.Error(w, "the agent has not read its units yet", http.StatusServiceUnavailable)
		return
	}
	for _, unit := range s.units.List() {
		if unit.GetUID() != uid {
			continue
		}
		dir := s.dirOf(s.bindingOf(unit))
		log := s.agent.logs.Find(dir.path)
		if !dir.has("") || log == nil { // a machine that took over the name does not have it
			break
		}
		if start, end, _ := log.Extent(); end == 0 || start < end || s.savedLogBytes < 0 { // otherwise the control plane has more
			s.serveLog(w, r, unit, log)
			return
		}
	}
	http.Error(w, "the agent has no output of the unit", http.StatusNotFound)
}

func (s *supervisor) serveLog(out http.ResponseWriter, r *http.Request, unit kind.Instance, log *unitlog.Log) {
	options, err := logstream.ParseOptions(r.URL.Query())
	if err != nil {
		http.Error(out, err.Error(), http.StatusBadRequest)
		return
	}
	w := &logstream.Writer{Options: options, To: out, UID: unit.GetUID(), Fence: s.status(unit).Fence}
	if log.CopyTo(r.Context(), w, http.NewResponseController(out).Flush) != nil {
		panic(http.ErrAbortHandler) // so that the client does not mistake a part for the whole log
	}
}

// serveExec runs a command for the unit of w, which may be nil.
func serveExec(out http.ResponseWriter, r *http.Request, w *worker) {
	var a *attempt
	if w != nil {
		if !w.sleeper.idle.enter() { // the control plane wakes it, and repeats the request
			http.Error(out, ErrAsleep.Error(), http.StatusConflict)
			return
		}
		defer w.sleeper.idle.leave()
		a = awaitAttempt(r.Context(), w.binding)
	}
	if a == nil {
		http.Error(out, "the unit is not running", http.StatusBadRequest)
		return
	}
	ExecHandler(func(ctx context.Context, e *Exec) (err error) {
		defer a.mask(&err)
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(a.ctx, cancel)()
		e.lifetime, e.processes = ctx, a.processes
		return a.runner.exec(a.contextFor(ctx), a, e)
	}).ServeHTTP(out, r)
}

// awaitAttempt returns the running attempt, or nil. It waits briefly, because a unit is reported as Running just before it starts.
func awaitAttempt(ctx context.Context, b *binding) *attempt {
	ctx, cancel := context.WithTimeout(ctx, minPatience)
	defer cancel()
	for {
		if a := b.running.Load(); a != nil || b.wanted.Err() != nil || !rungroup.Sleep(ctx, 20*time.Millisecond) {
			return a
		}
	}
}
