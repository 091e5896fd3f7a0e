package dashboard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/duration"

	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/wording"
)

// problems is the control plane's list of problems. The zero value means that it is unavailable.
type problems struct {
	adminapi.ProblemList
	known bool // it lacks nothing
}

// readProblems reads the problems of the whole cluster. If some may be missing, the page says why.
func (v *viewer) readProblems(ctx context.Context, p *page) {
	v.problems, p.Unknown = v.problemsOf(ctx, url.Values{})
}

// problemsOf reads the problems that a query for adminapi.ProblemsPath selects. An error means that the result may lack some.
func (v *viewer) problemsOf(ctx context.Context, query url.Values) (problems, error) {
	var list adminapi.ProblemList
	query.Set("inherited", "true")
	switch err := v.report(ctx, adminapi.ProblemsPath, query, &list); {
	case apierrors.IsNotFound(err), apierrors.IsForbidden(err): // the route is open to every user
		return problems{}, errors.New("the API server has none")
	case err != nil:
		return problems{}, err
	}

	for _, each := range []*[]adminapi.Problem{&list.Current, &list.Inherited, &list.Ended} {
		*each = slices.DeleteFunc(*each, v.isOverruled)
		for i, p := range *each {
			(*each)[i].Remedy = wording.Of(ctx).Text(p.Remedy)
		}
	}
	if list.Inherited == nil {
		list.Incomplete = cmp.Or(list.Incomplete, "the API server does not report the problems of dependents")
	}
	if list.Incomplete != "" {
		return problems{ProblemList: list}, errors.New(list.Incomplete)
	}
	return problems{ProblemList: list, known: true}, nil
}

// isOverruled reports whether a problem is derived from conditions that Config.Health overrides.
func (v *viewer) isOverruled(found adminapi.Problem) bool {
	return found.Cause == adminapi.ObjectUnhealthy && slices.ContainsFunc(v.checks, func(c HealthCheck) bool {
		return c.kind.String() == cmp.Or(found.Dependent, found.Object).Resource
	})
}

// problemsIn returns all problems of a resource in a namespace, or in all. The cluster's list has only the first of each cause.
func (v *viewer) problemsIn(ctx context.Context, r *resource, namespace string) *problems {
	isListed := func(found adminapi.Problem) bool { return found.Object.Resource == r.Name() }
	if v.problems.Omitted == (adminapi.ProblemCount{}) || !slices.ContainsFunc(v.problems.Current, isListed) {
		return &v.problems
	}
	query := url.Values{"resource": {r.Name()}}
	if r.Namespaced {
		query.Set("namespace", namespace)
	}
	all, _ := v.problemsOf(ctx, query) // its rows are gray then
	return &all
}

// mark returns a table whose rows have their problems, without changing t. A row is green only if it is known to have none.
func (l *problems) mark(r *resource, t *table) *table {
	marked := *t
	marked.rows = slices.Clone(t.rows)
	for _, p := range slices.Concat(l.Current, l.Inherited) {
		if p.Object.Resource != r.Name() || p.Severity == adminapi.Notice {
			continue
		}
		if at, ok := slices.BinarySearchFunc(t.rows, &row{namespace: p.Object.Namespace, name: p.Object.Name}, compareNames); ok {
			changed := *marked.rows[at]
			changed.problems = append(changed.problems, p)
			if changed.changing { // the problem is why that takes so long
				changed.health, changed.changing = health{}, false
			}
			changed.health = changed.health.worse(healthOf(p))
			marked.rows[at] = &changed
		}
	}
	for at, old := range marked.rows {
		if h := l.qualify(old.health); h != old.health {
			changed := *old
			changed.health = h
			marked.rows[at] = &changed
		}
	}
	return &marked
}

// qualify returns the health of an object that has no listed problem.
func (l *problems) qualify(h health) health {
	if !l.known && h.Tone == good {
		return health{State: "Health unknown"}
	}
	return h
}

func healthOf(p adminapi.Problem) health {
	return health{Tone: severityTone(p.Severity), State: p.Cause, Message: p.Message}
}

func severityTone(s adminapi.Severity) tone {
	switch s {
	case adminapi.Notice:
		return neutral
	case adminapi.Warning:
		return warning
	default:
		return bad
	}
}

// problem is a problem as a page shows it.
type problem struct {
	adminapi.Problem
	Link string // to its object, or on that object's page to the dependent that has it
}

// Tone is gray for a problem that has ended.
func (p problem) Tone() tone {
	if !p.Ended.IsZero() {
		return neutral
	}
	return severityTone(p.Severity)
}

// When returns the period of the problem as text. Times of day let a reader find it in the logs.
func (p problem) When() string {
	began := p.Since.UTC().Format("Jan 2 15:04:05 MST")
	switch {
	case p.Since.IsZero(), p.Severity == adminapi.Notice: // the application's checks have no memory, and advice has no beginning
		return ""
	case p.Ended.IsZero():
		return fmt.Sprintf("for %s, since %s", age(p.Since), began)
	}
	lasted := duration.HumanDuration(max(time.Second, p.Ended.Sub(p.Since)))
	return fmt.Sprintf("ended %s ago, lasted %s from %s", age(p.Ended), lasted, began)
}

func (v *viewer) describeAll(p *page, reported []adminapi.Problem) (all []problem) {
	for _, found := range reported {
		o := found.Object
		all = append(all, problem{Problem: found, Link: p.ObjectLink(v.resources.byName(o.Resource), o.Namespace, o.Name)})
	}
	return all
}

// describeOwn describes problems for a place that already names the object.
func (v *viewer) describeOwn(p *page, reported []adminapi.Problem) (all []problem) {
	for _, found := range reported {
		o := found.Dependent
		found.Object, found.Message = o, strings.TrimPrefix(found.Message, o.Kind+" "+o.Name+": ")
		all = append(all, problem{Problem: found, Link: p.ObjectLink(v.resources.byName(o.Resource), o.Namespace, o.Name)})
	}
	return all
}

// problemCard is the overview's part of the problems.
type problemCard struct {
	Verdict  health   // empty if nothing is wrong
	Unlisted []string // sentences about problems that are only counted

	Current, Notices, Ended             []problem
	MoreCurrent, MoreNotices, MoreEnded more
}

// more links to the rest of a list.
type more struct {
	Count int
	Link  string
}

// problemCard adds to the list the problems that the application's checks have found among the listed objects. The verdict is about the
// whole cluster, even if the page has a namespace.
func (v *viewer) problemCard(p *page, listed []listing) *problemCard {
	list := v.problems.ProblemList
	list.Current = slices.Concat(list.Current, checkedProblems(listed))
	slices.SortStableFunc(list.Current, func(a, b adminapi.Problem) int {
		return cmp.Compare(severityTone(b.Severity), severityTone(a.Severity))
	})
	card := &problemCard{}
	if count := list.Count(); count.Failures > 0 {
		card.Verdict = health{Tone: bad, State: describeCount(count)}
	} else if count.Warnings > 0 {
		card.Verdict = health{Tone: warning, State: describeCount(count)}
	}
	isElsewhere := func(found adminapi.Problem) bool {
		return p.Namespace != "" && found.Object.Namespace != "" && found.Object.Namespace != p.Namespace
	}
	var current, notices []adminapi.Problem
	var elsewhere adminapi.ProblemCount
	for _, found := range list.Current {
		switch {
		case isElsewhere(found):
			elsewhere.Add(found.Severity)
		case found.Severity == adminapi.Notice:
			notices = append(notices, found)
		default:
			current = append(current, found)
		}
	}
	card.Current, card.MoreCurrent = v.firstProblems(p, current)
	card.Notices, card.MoreNotices = v.firstProblems(p, notices)
	card.Ended, card.MoreEnded = v.firstProblems(p, slices.DeleteFunc(slices.Clone(list.Ended), isElsewhere))
	card.addUnlisted("In other namespaces", elsewhere)
	card.addUnlisted("Not listed, because there are too many of the same cause", list.Omitted)
	card.addUnlisted("Not shown, because you lack the permission", list.Hidden)
	return card
}

func (v *viewer) firstProblems(p *page, all []adminapi.Problem) ([]problem, more) {
	if p.Param("problems") == "all" || len(all) <= overviewRows {
		return v.describeAll(p, all), more{}
	}
	return v.describeAll(p, all[:overviewRows]), more{Count: len(all) - overviewRows, Link: p.With("problems", "all")}
}

func (c *problemCard) addUnlisted(why string, count adminapi.ProblemCount) {
	if text := describeCount(count); text != "" {
		c.Unlisted = append(c.Unlisted, why+": "+text+".")
	}
}

// checkedProblems returns the objects that Config.Health reports as unhealthy.
func checkedProblems(listed []listing) (all []adminapi.Problem) {
	for _, l := range listed {
		for _, r := range l.table.rows {
			if !r.checked.unhealthy() {
				continue
			}
			found := adminapi.Problem{Cause: r.checked.State, Severity: adminapi.Warning, Message: r.checked.Message}
			found.Object = adminapi.ProblemObject{Resource: l.resource.Name(), Kind: l.resource.Kind, Namespace: r.namespace, Name: r.name}
			if r.checked.Tone == bad {
				found.Severity = adminapi.Failure
			}
			all = append(all, found)
		}
	}
	return all
}

// describeCount returns a text such as "1 failure, 2 warnings", or "" for none.
func describeCount(count adminapi.ProblemCount) string {
	var parts []string
	add := func(n int, noun string) {
		if n == 1 {
			parts = append(parts, "1 "+noun)
		} else if n > 1 {
			parts = append(parts, formatCount(n)+" "+noun+"s")
		}
	}
	add(count.Failures, "failure")
	add(count.Warnings, "warning")
	return strings.Join(parts, ", ")
}
