package restores

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/membody"
	"github.com/keelson-dev/keelson/internal/telemetry/origin"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/agents/lastingdata"
)

// Server decides for the agents of one pool. It is safe for concurrent use once its kinds are added.
type Server struct {
	*fleet.Pool
	records       *lastingdata.Records
	exclusiveWait func(ctx context.Context, namespace string) (string, error)
	kinds         map[string]*unitKind // by resource
}

// NewServer returns the server of a pool. exclusiveWait returns why the Exclusive units of a namespace may not start, or "".
func NewServer(records *lastingdata.Records, exclusiveWait func(ctx context.Context, namespace string) (string, error)) *Server {
	return &Server{records.Pool, records, exclusiveWait, map[string]*unitKind{}}
}

// Add adds a kind of units. served includes its versions.
func (s *Server) Add(k *lastingdata.Keeper, served []*kind.Kind) {
	versions := map[string]*kind.Kind{}
	for _, version := range served {
		if version != nil && version.Is(k.Units) {
			versions[version.APIVersion()] = version
		}
	}
	s.kinds[k.Units.String()] = &unitKind{k, versions}
}

// Serve serves agentapi.RunsSubresource.
func (s *Server) Serve(ctx context.Context, call kind.Call) (io.ReadCloser, error) {
	id, _ := agentapi.Parse(call.User.Username, call.User.Groups)
	if name := call.Object.GetName(); id.Resource != s.Resource || id.Name != name {
		return nil, apierrors.NewForbidden(s.Kind.GroupResource(), name, errors.New("only its own agent may report its runs"))
	}
	r := &review{Server: s, id: id, bound: map[string]*unit{}, exclusive: map[string]string{}}
	if err := r.decode(ctx, call.Body); err != nil {
		return nil, apierrors.NewBadRequest("want a report of runs in JSON: " + err.Error())
	}
	r.offer, _ = s.Offer(call.Object) // the scheduler reports a panic
	if err := r.decide(ctx); err != nil {
		// The agent retries this error. It treats a denial as the response of an earlier release, and leaves the member after a 503.
		return nil, apierrors.NewConflict(s.Kind.GroupResource(), id.Name, err)
	}
	body, err := json.Marshal(r.response)
	return membody.New(body), err
}

// review holds the state of one request.
type review struct {
	*Server
	id       agentapi.ID
	offer    agent.Offer
	request  agentapi.RunsRequest
	response agentapi.RunsResponse
	restore  *lastingdata.Restore
	runs     []*run
	bound    map[string]*unit // the stored units of this machine, by binding

	undecided int               // the starts that wait for an order
	exclusive map[string]string // the results of exclusiveWait, by namespace
}

func (r *review) decode(ctx context.Context, body []byte) error {
	if err := json.Unmarshal(body, &r.request); err != nil {
		return err
	}
	tooLong := func(directory string) bool { return len(directory) > 64 }
	q := &r.request
	if len(q.Held) > agentapi.MaxHeldRuns || len(q.InUse) > agentapi.MaxReportedData || slices.ContainsFunc(q.InUse, tooLong) {
		return fmt.Errorf("it may have %d runs, and the names of %d directories", agentapi.MaxHeldRuns, agentapi.MaxReportedData)
	}
	if len(q.Results) > agentapi.MaxResults {
		return fmt.Errorf("it may have %d results", agentapi.MaxResults)
	}
	for _, held := range r.request.Held {
		k := r.kinds[held.Resource]
		if k == nil {
			return fmt.Errorf("%s do not run %.100q", r.Kind.Plural, held.Resource)
		}
		obj, err := k.decode(ctx, held.Unit)
		if err != nil {
			return err
		}
		if name := obj.GetName(); name == "" || len(name) > 253 || len(obj.GetNamespace()) > 63 {
			return fmt.Errorf("%.100q is not the name of a unit", obj.GetNamespace()+"/"+name)
		}
		r.runs = append(r.runs, &run{unit: k.wrap(obj), report: held})
	}
	return nil
}

func (r *review) decide(ctx context.Context) (err error) {
	r.response = agentapi.RunsResponse{Runs: map[string]agentapi.RunVerdict{}, Starts: map[string]agentapi.StartVerdict{}}
	if r.restore, err = r.records.ReadRestore(ctx); err != nil {
		return err
	}
	if len(r.request.Results) > 0 {
		for i := range r.request.Results {
			err = errors.Join(err, r.adoptResult(ctx, &r.request.Results[i]))
		}
		return err
	}
	if err := r.records.NoteInUse(ctx, r.restore, r.id.Name, r.request.InUse); err != nil {
		return err
	}
	if err := r.listBound(ctx); err != nil {
		return err
	}
	for _, binding := range r.request.Claimed {
		if err := r.discard(ctx, r.bound[binding]); err != nil {
			return err
		}
	}
	for _, h := range r.runs {
		if h.verdict, err = r.judgeRun(ctx, h); err != nil {
			return err
		}
	}
	for _, w := range r.request.Waiting {
		if u := r.bound[w.Binding]; u != nil && u.active() { // otherwise the agent is about to see that
			if r.response.Starts[w.Binding], err = r.judgeStart(ctx, u, w); err != nil {
				return err
			}
		}
	}
	for _, h := range r.runs {
		r.response.Runs[h.binding()] = h.verdict
	}
	proceeds := func(h *run) bool { return !h.kept() || h.undecided == "" }
	r.response.Undecided = r.undecided == len(r.request.Waiting) && len(r.request.Claimed) == 0 && !slices.ContainsFunc(r.runs, proceeds)
	return r.writeHoldings(ctx)
}

func (r *review) listBound(ctx context.Context) error {
	if len(r.runs)+len(r.request.Waiting)+len(r.request.Claimed) == 0 {
		return nil
	}
	for _, k := range r.kinds {
		units, err := k.Holders(ctx, "", r.id.Name)
		if err != nil {
			return err
		}
		for _, obj := range units {
			u := k.wrap(obj)
			if own, err := r.OwnsBinding(ctx, r.id, u.status.Fence); err != nil {
				return err
			} else if own {
				r.bound[u.binding()] = u
			}
		}
	}
	return nil
}

// discard deletes an idle unit whose claim the backup lacks, so that its set replaces it. Its data stays, like that of any idle unit from
// before a restore. u may be nil.
func (r *review) discard(ctx context.Context, u *unit) error {
	idle := u != nil && u.claim() == "" && !u.needs.Busy
	if !idle || u.setUID() == "" || u.GetDeletionTimestamp() != nil {
		return nil
	}
	if data := u.status.Data(); !r.restore.Follows(u.status.Fence) && (data == nil || !r.restore.Follows(data.Generation)) {
		return nil
	}
	delete(r.bound, u.binding())
	units := client.For(r.Client, kind.Untyped(u.kind.Units))
	ctx = origin.WithReason(ctx, "the restored backup lacks its claim")
	return units.Delete(ctx, u.GetNamespace(), u.GetName(), client.IfVersion(u.GetResourceVersion()))
}
