package agent

import (
	"context"
	"errors"
	"net/url"
	"strconv"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent/internal/unitlog"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/logstream"
)

// logSaver copies the end of a binding's log to the control plane. Only the worker's goroutine calls it.
type logSaver struct {
	*binding
	output *unitlog.Log
	limit  int64 // see Runner.SavedLogBytes

	// These belong to the latest call of saveCrash, and are nil before the first.
	cancel context.CancelFunc
	sent   *latch
}

// saveCrash saves the output of a failed run that this agent will repeat. It does so in the background, so that an outage of the control
// plane neither delays the restart nor loses the output. A later crash replaces one that is still being sent.
func (s *logSaver) saveCrash(ran kind.Instance) {
	s.close()
	tail := s.read(true)
	if tail == nil {
		return
	}
	tail.Failed, tail.Start = true, max(s.status(ran).Starts, s.status(s.unit()).Starts)
	ctx, cancel := context.WithCancel(context.WithoutCancel(s.wanted))
	sent := newLatch()
	s.cancel, s.sent = cancel, sent
	go func() {
		defer sent.set()
		s.warnOf(ctx, s.send(ctx, tail, true))
	}()
}

// saveEnd saves the log of a binding that has ended.
func (s *logSaver) saveEnd(ctx context.Context, result *outcome) {
	tail := s.read(false)
	if tail == nil {
		return
	}
	if s.sent != nil { // it would be rejected once the binding is gone
		await(ctx, s.sent.done)
	}
	tail.Failed = result.Phase == Failed
	s.warnOf(ctx, s.send(ctx, tail, false))
}

// close gives up on a crash that is still being sent.
func (s *logSaver) close() {
	if s.sent != nil {
		s.cancel()
		<-s.sent.done
	}
}

// isEmpty reports whether the log would be saved, but has nothing to save.
func (s *logSaver) isEmpty() bool {
	tail, err := s.output.Tail(0, false)
	return s.limit >= 0 && s.sent == nil && err == nil && len(tail.Text) == 0 && tail.Offset == 0
}

// read returns the excerpt to save, or nil.
func (s *logSaver) read(onlyRun bool) *logstream.Excerpt {
	nothingToSave := s.limit < 0 || s.link.shutdown.is(yielding) || s.unbound.isSet() || s.unit().GetDeletionTimestamp() != nil
	if nothingToSave {
		return nil
	}
	tail, err := s.output.Tail(s.limit, onlyRun)
	if err != nil {
		s.log.Warn("cannot read the unit's log", zap.Error(err))
		return nil
	}
	return tail
}

func (s *logSaver) send(ctx context.Context, tail *logstream.Excerpt, restarts bool) error {
	index := tail.Encode()
	query := url.Values{"offset": {strconv.FormatInt(tail.Offset, 10)}, "indexBytes": {strconv.Itoa(len(index))}}
	if restarts {
		query.Set("restarts", "true")
	}
	query.Set("fence", strconv.FormatInt(s.status(s.unit()).Fence, 10))
	request := &client.Request{
		Verb: client.Create, Kind: s.kind, Namespace: s.key.Namespace, Name: s.key.Name,
		Subresource: agentapi.SavedLogSubresource, Call: &kind.Call{Query: query, Body: append(index, tail.Text...)},
	}
	// An internal error, such as a full store, must not hold back the unit's status.
	transient := func(err error) bool { return s.link.disconnected(err) && !apierrors.IsInternalError(err) }
	return s.retry(ctx, transient, func(ctx context.Context) error {
		response, err := s.link.client().Do(ctx, request)
		if err != nil {
			return err
		}
		return response.Body.Close()
	})
}

func (s *logSaver) warnOf(ctx context.Context, err error) {
	if err != nil && !errors.Is(err, ErrUnbound) && ctx.Err() == nil {
		s.log.Warn("cannot copy the unit's log to the control plane", zap.Error(err))
	}
}
