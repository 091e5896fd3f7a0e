package plane

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/plane/problems"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// The paths that members serve to each other. A member of an earlier release responds with 404.
const (
	listPath   = "/problems" // with a problems.Query in the parameter query: adminapi.ProblemList
	reportPath = "/report"   // problems.Report

	explainPath  = "/explain"  // with an explainQuery: adminapi.Explanation
	capacityPath = "/capacity" // with a capacityQuery: adminapi.Capacity
	chartsPath   = "/charts"   // with a chartsQuery: adminapi.Charts
	gatewayPath  = "/gateway"  // with a gateways.Received
)

const (
	// handoverTime is how long a request waits for a member to begin running the controllers.
	handoverTime = 3 * time.Second

	// listTimeout is longer than a refresh of the list.
	listTimeout = 5 * time.Second
)

// errNoList means that another member does not have the requested list.
var errNoList = errors.New("it keeps no list of problems")

// Problem has the fields of controlplane.Problem.
type Problem struct {
	Cause, Severity           string
	Resource, Namespace, Name string
	Message, Remedy           string
	Since, Ended              time.Time
}

// Problems returns the current and the recently ended problems.
func (c *Core) Problems(ctx context.Context) (current, ended []Problem, _ error) {
	if err := c.Ready(ctx); err != nil {
		return nil, nil, err
	}
	list, err := c.listProblems(ctx, problems.Query{Refresh: true})
	convert := func(from []adminapi.Problem) (to []Problem) {
		for _, p := range from {
			to = append(to, Problem{
				Cause: p.Cause, Severity: string(p.Severity),
				Resource: p.Object.Resource, Namespace: p.Object.Namespace, Name: p.Object.Name,
				Message: c.Wording().Text(p.Message), Remedy: c.Wording().Text(p.Remedy), Since: p.Since, Ended: p.Ended,
			})
		}
		return to
	}
	return convert(list.Current), convert(list.Ended), err
}

// listProblems returns the list of the member that runs the controllers. Without one, this member evaluates the state that it can see.
func (c *Core) listProblems(ctx context.Context, q problems.Query) (adminapi.ProblemList, error) {
	var err error
	for deadline := time.Now().Add(handoverTime); ; {
		if c.hasQuorum() {
			var list adminapi.ProblemList
			if list, err = c.keptProblems(ctx, q); err == nil {
				return list, nil
			}
		}
		givesUp := errors.Is(err, errNoList) || c.outages.hasLasted() || time.Now().After(deadline)
		if givesUp || !rungroup.Sleep(ctx, 50*time.Millisecond) {
			break
		}
	}
	// A caller that is canceled must not interrupt a survey whose result other callers share.
	current := c.surveyed.get(ctx, q.Refresh, func() []adminapi.Problem { return c.judgeAlone(context.WithoutCancel(ctx), err) })
	return q.Select(slices.Clone(current), problems.Recent(c.Store)), ctx.Err()
}

// judgeAlone returns the problems that this member can see, when the list is unavailable for the given reason.
func (c *Core) judgeAlone(ctx context.Context, reason error) []adminapi.Problem {
	ctx, cancel := context.WithTimeout(ctx, 3*listTimeout)
	defer cancel()
	facts := c.ownFacts(ctx)
	switch {
	case !c.hasQuorum() || !problems.HasQuorum(facts.Members):
		return problems.WithoutQuorum(facts, c.outages.since(), c.outages.hasLasted())
	case errors.Is(reason, errNoList):
		return c.survey(ctx, facts)
	}
	return append([]adminapi.Problem{problems.Unreachable(reason)}, c.survey(ctx, facts)...)
}

func (c *Core) survey(ctx context.Context, facts problems.Facts) []adminapi.Problem {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	facts.Enrollments, _ = c.enrollments.Held(ctx) // the store's problems are in the facts
	return problems.Survey(ctx, c.As("apiserver"), c.judgedKinds(), facts)
}

func (c *Core) keptProblems(ctx context.Context, q problems.Query) (adminapi.ProblemList, error) {
	list, err := c.term.Load().problems.List(ctx, q)
	if !errors.Is(err, problems.ErrNotKept) {
		return list, err
	}
	err = c.askLeader(ctx, listPath, q, &list)
	return list, err
}

// askMember sends a request to another member and decodes the response.
func (c *Core) askMember(ctx context.Context, name, target string, into any) error {
	if c.Tunnels == nil { // members without an HTTPS API accept no requests from each other
		return errNoList
	}
	resp, err := c.Tunnels.AskMember(ctx, name, target)
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	defer resp.Body.Close()
	switch resp.StatusCode {
	case http.StatusOK:
		return json.NewDecoder(resp.Body).Decode(into)
	case http.StatusNotFound:
		return errNoList
	}
	return fmt.Errorf("%s responds with %s", name, resp.Status)
}

// serveMember serves askMember. The store has authenticated the other member.
func (c *Core) serveMember(w http.ResponseWriter, r *http.Request) {
	if !rungroup.IsClosed(c.ready) {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	var response any
	var err error
	switch r.URL.Path {
	case reportPath:
		response = c.report(c.ownHealth())
	case listPath:
		var q problems.Query
		if err = json.Unmarshal([]byte(r.URL.Query().Get("query")), &q); err == nil {
			response, err = c.term.Load().problems.List(r.Context(), q)
		}
	case explainPath:
		response, err = answer(c, r, c.explanation)
	case capacityPath:
		response, err = answer(c, r, c.capacity)
	case chartsPath:
		response, err = answer(c, r, c.charts)
	case gatewayPath:
		response, err = answer(c, r, c.receiveReport)
	default:
		w.WriteHeader(http.StatusNotFound)
		return
	}
	if err != nil {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	_ = json.NewEncoder(w).Encode(response) // the other member sees an error
}
