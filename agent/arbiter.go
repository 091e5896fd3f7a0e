package agent

import (
	"context"
	"encoding/json"
	"iter"
	"time"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// How often the control plane is asked again.
const (
	arbiterInterval   = time.Second
	undecidedInterval = 5 * time.Second        // while everything waits for an operator
	minWaitInterval   = 100 * time.Millisecond // while many starts wait, and further ones begin to
)

// arbiter asks the control plane about held runs, starts that wait at a restoreGate, and forgotten claims, and carries out its decisions.
// All of them go into one request, since they compete for the machine.
type arbiter struct {
	link    *link
	workers iter.Seq[*worker]
	results *results
	log     *zap.Logger
}

// inquiry is one request, and the bindings that it concerns.
type inquiry struct {
	agentapi.RunsRequest
	held      []*worker
	heldBytes int
	questions map[string]*question // by binding
}

func (r arbiter) run(ctx context.Context) error {
	failures := rungroup.NewFailures(r.log)
	var reportedTo uint64 // the restored cluster that has been told that no run is held
	var again <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-r.link.runsChanged:
		case <-again:
		}
		agentapi.WaitWhileFrozen(ctx)
		cluster := r.link.restored.Load()
		if err := r.results.report(ctx, cluster); err != nil { // first, or a job that has ended could be allowed to start
			failures.Report("report the results of units after a restore", err)
			again = time.After(arbiterInterval)
			continue
		}
		q := r.collect()
		if again = nil; len(q.Held)+len(q.Waiting)+len(q.Claimed) == 0 && reportedTo == cluster {
			continue
		}
		response, err := r.ask(ctx, q)
		failures.Report("ask whether the control plane was restored", err)
		if reportedTo = 0; err == nil && len(q.Held) == 0 {
			reportedTo = cluster
		}
		q.carryOut(response)
		again = time.After(arbiterInterval)
		if response.Undecided {
			again = time.After(undecidedInterval)
		}
		if cluster != 0 && len(q.Waiting) > 1 {
			rungroup.Sleep(ctx, minWaitInterval)
		}
	}
}

func (r arbiter) collect() *inquiry {
	q := &inquiry{questions: map[string]*question{}}
	for w := range r.workers {
		if w.finished.isSet() {
			continue
		}
		serves := w.running.Load() != nil && w.wanted.Err() == nil && w.policy.OnLost != Exclusive
		if serves && w.data.root != "" && len(q.InUse) < agentapi.MaxReportedData {
			q.InUse = append(q.InUse, w.data.directory.Name())
		}
		if w.wanted.Err() == nil && w.tenancy.forgotten(w.unit()) {
			q.Claimed = append(q.Claimed, w.id)
		}
		if h := w.held.Load(); h != nil {
			q.addHeld(w, h)
			continue
		}
		asked := w.question.Load()
		if asked != nil && !asked.granted {
			q.questions[w.id] = asked
			asked.Waited = time.Since(asked.since)
			q.Waiting = append(q.Waiting, asked.WaitingStart)
		}
		mayRun := asked != nil && asked.granted && !asked.Prepares // it has yet to act on its verdict
		if mayRun || w.gate.admitted.Load() {
			q.Admitted = append(q.Admitted, w.id)
		}
	}
	return q
}

func (q *inquiry) addHeld(w *worker, h *hold) {
	unit, _ := h.attempt.newestUnit()
	unit = stamped(w.kind, unit)
	unit.SetManagedFields(nil)
	w.status(unit).Ready = h.attempt.ready.Load()
	data, err := json.Marshal(unit)
	if err != nil || len(q.Held) == agentapi.MaxHeldRuns || q.heldBytes+len(data) > agentapi.MaxHeldBytes {
		w.unbind(ErrUnbound)
		return
	}
	if h.attempt.wanted.Err() != nil { // it has exited, and cannot start again without a binding
		w.unbind(ErrUnbound)
	}
	q.held, q.heldBytes = append(q.held, w), q.heldBytes+len(data)
	q.Held = append(q.Held, agentapi.HeldRun{
		Resource: w.kind.String(), Unit: data, Cluster: w.confirmedIn.Load(), Unneeded: time.Since(h.needed), Stopping: w.unbound.isSet(),
	})
}

// ask returns an empty response with an error, so that nothing changes while the control plane is unreachable.
func (r arbiter) ask(ctx context.Context, q *inquiry) (agentapi.RunsResponse, error) {
	response, err := r.link.askAboutRuns(ctx, q.RunsRequest)
	if denied(err) {
		r.log.Debug("the control plane keeps no runs that lack a binding", zap.Error(err))
		return q.withoutHolding(), nil
	}
	return response, err
}

// denied reports whether the control plane would also reject a repetition of a request.
func denied(err error) bool { return err != nil && !unreachable(err) && !apierrors.IsUnauthorized(err) }

func (l *link) askAboutRuns(ctx context.Context, request agentapi.RunsRequest) (response agentapi.RunsResponse, _ error) {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	body, _ := json.Marshal(request) // cannot fail
	result, err := l.client().Do(ctx, &client.Request{
		Verb: client.Create, Kind: l.kind, Name: l.id.Name, Subresource: agentapi.RunsSubresource, Call: &kind.Call{Body: body},
	})
	if err != nil {
		return response, err
	}
	defer func() { _ = result.Body.Close() }()
	if err := json.NewDecoder(result.Body).Decode(&response); err != nil {
		return agentapi.RunsResponse{}, err
	}
	return response, nil
}

// withoutHolding substitutes for the response of a control plane that denies the request, as an authorizer may.
func (q *inquiry) withoutHolding() agentapi.RunsResponse {
	response := agentapi.RunsResponse{Runs: map[string]agentapi.RunVerdict{}, Starts: map[string]agentapi.StartVerdict{}}
	for _, w := range q.held {
		response.Runs[w.id] = agentapi.RunUnbound
	}
	for binding := range q.questions {
		response.Starts[binding] = agentapi.StartVerdict{}
	}
	return response
}

// carryOut stops runs first, so that the starts see which runs they must wait for.
func (q *inquiry) carryOut(response agentapi.RunsResponse) {
	for _, w := range q.held {
		switch response.Runs[w.id] {
		case agentapi.RunUnbound:
			w.unbind(ErrUnbound)
		case agentapi.RunReleased:
			w.unbind(errReleased)
		case agentapi.RunAwaited:
			w.held.Load().needed = time.Now()
		case agentapi.RunBound:
			w.held.Swap(nil).bound.set()
		}
	}
	for binding, asked := range q.questions {
		if v, decided := response.Starts[binding]; decided {
			select {
			case <-asked.verdicts:
			default:
			}
			asked.granted = v.Wait == ""
			asked.verdicts <- v
		}
	}
}
