package problems

import (
	"context"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
)

// Survey lists the objects from the server's caches, and judges them and the facts once. It skips the kinds that it cannot list. It
// cannot tell how long most findings have lasted, so they count at once, as of now, unless healthy objects have them for minutes. The
// result is sorted.
func Survey(ctx context.Context, c client.Client, kinds Kinds, facts Facts) []adminapi.Problem {
	kinds.Others = slices.Concat(kinds.Others, kinds.custom())
	all := newSources(kinds).all
	listings := map[*source]*listing{}
	for _, s := range all {
		l, err := list(ctx, c, s)
		listings[s], s.table, s.available = l, l, func() bool { return err == nil }
	}
	now := time.Now()
	findings := judgeFacts(&facts, now)
	for _, s := range all {
		for _, obj := range listings[s].objects {
			findings = append(findings, s.judge(obj, now)...)
		}
	}
	return atOnce(findings, now)
}

// WithoutQuorum returns the problems of a member that has had no quorum since some time, or since now if that is zero. hasLasted means
// that this is not just an election. The result is sorted.
func WithoutQuorum(facts Facts, since time.Time, hasLasted bool) []adminapi.Problem {
	now := time.Now()
	lost := lostQuorum("", hasLasted)
	lost.Since = since
	findings := slices.DeleteFunc(judgeFacts(&facts, now), func(f finding) bool { return f.Cause == MemberUnhealthy })
	return atOnce(append(findings, lost), now)
}

// Unreachable returns the problem of a member that gets no list from the one that runs the controllers.
func Unreachable(err error) adminapi.Problem {
	const message = "cannot reach the member that runs the controllers, so this list is incomplete: "
	f := found(ControllersUnreachable, cluster, message+err.Error())
	f.Since = time.Now()
	return f.Problem
}

func atOnce(findings []finding, now time.Time) (all []adminapi.Problem) {
	seen := map[key]bool{}
	for _, f := range findings {
		isEarly := f.patience >= stallTime
		if !f.Since.IsZero() {
			isEarly = f.patience > 0 && now.Sub(f.Since) < f.patience
		}
		if isEarly || seen[f.key()] {
			continue
		}
		seen[f.key()] = true
		if f.Since.IsZero() {
			f.Since = now
		}
		all = append(all, f.Problem)
	}
	slices.SortStableFunc(all, compare)
	return all
}

// listing is the table of a Survey.
type listing struct {
	objects map[controller.Key]kind.Instance
	indexed map[[2]string][]kind.Instance // by index and value
}

// list also returns an empty listing with an error.
func list(ctx context.Context, c client.Client, s *source) (*listing, error) {
	l := &listing{objects: map[controller.Key]kind.Instance{}, indexed: map[[2]string][]kind.Instance{}}
	selector, err := labels.Parse(s.selection.LabelSelector)
	if err != nil {
		return l, err
	}
	options := []client.Option{client.Cached(), client.InNamespace(s.selection.Namespace), client.Labels(selector)}
	page, err := client.For(c, kind.Untyped(s.kind)).List(ctx, options...)
	for _, obj := range page.Items {
		l.objects[controller.KeyOf(obj)] = obj
		for index, values := range s.indexes {
			for _, value := range values(obj) {
				at := [2]string{index, value}
				l.indexed[at] = append(l.indexed[at], obj)
			}
		}
	}
	return l, err
}

// Get implements table.
func (l *listing) Get(namespace, name string) (kind.Instance, bool) {
	obj, exists := l.objects[controller.Key{Namespace: namespace, Name: name}]
	return obj, exists
}

// ByIndex implements table.
func (l *listing) ByIndex(index, value string) []kind.Instance {
	return l.indexed[[2]string{index, value}]
}
