package agent

import (
	"context"
	"errors"
	"net/url"
	"strconv"
	"sync"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent/internal/unitlog"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// reporter tells the control plane how a binding has ended.
type reporter struct {
	*binding
	output        *unitlog.Log
	savedLogBytes int64
}

// reportOutcome retries until the control plane has the outcome, the binding is gone, or shortly after stopping is canceled. It
// reports whether the control plane is known to be done with the binding.
func (r reporter) reportOutcome(stopping context.Context, result *outcome) bool {
	ctx, cancel := context.WithCancel(context.WithoutCancel(stopping))
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	watching.Go(func() {
		defer cancel()
		select {
		case <-ctx.Done():
		case <-r.unbound.done:
		case <-stopping.Done():
			rungroup.Sleep(ctx, minPatience)
		}
	})
	change, silent := result.apply, r.succeededSilently(ctx, result)
	if silent {
		change = result.applyWithoutOutput
	} else {
		r.saveLog(ctx)
	}
	written, err := r.writeUnread(ctx, change)
	if err != nil {
		written, err = r.write(ctx, always, change)
	}
	// A member of an earlier release drops NoOutput. After an error the outcome may be stored even so, if a response was lost.
	if silent && (err != nil || !r.status(written).hasNoOutput()) {
		r.saveLog(ctx)
	}
	return err == nil && !active(r.status(written)) || r.superseded()
}

// succeededSilently reports whether ExtendedStatus.NoOutput can stand for the saved log. After any other outcome the unit may lose its
// binding, and then the agent could no longer save the log if the control plane ignores that field.
func (r reporter) succeededSilently(ctx context.Context, result *outcome) bool {
	if result.Phase != Succeeded || r.savedLogBytes < 0 {
		return false
	}
	tail, omitted, err := r.output.Tail(ctx, 1)
	return err == nil && len(tail) == 0 && omitted == 0
}

// saveLog copies the end of the log to the control plane.
func (r reporter) saveLog(ctx context.Context) {
	if r.savedLogBytes < 0 || r.link.shutdown.is(yielding) || r.unbound.isSet() || r.unit().GetDeletionTimestamp() != nil {
		return
	}
	tail, omitted, err := r.output.Tail(ctx, r.savedLogBytes)
	query := url.Values{"fence": {strconv.FormatInt(r.status(r.unit()).Fence, 10)}, "omitted": {strconv.FormatInt(omitted, 10)}}
	request := &client.Request{
		Verb: client.Create, Kind: r.kind, Namespace: r.key.Namespace, Name: r.key.Name,
		Subresource: agentapi.SavedLogSubresource, Call: &kind.Call{Query: query, Body: tail},
	}
	if err == nil {
		// An internal error, such as a full store, must not hold back the unit's status.
		transient := func(err error) bool { return r.link.disconnected(err) && !apierrors.IsInternalError(err) }
		err = r.retry(ctx, transient, func(ctx context.Context) error {
			response, err := r.link.client().Do(ctx, request)
			if err != nil {
				return err
			}
			return response.Body.Close()
		})
	}
	if err != nil && !errors.Is(err, ErrUnbound) && ctx.Err() == nil {
		r.log.Warn("cannot copy the unit's log to the control plane", zap.Error(err))
	}
}
