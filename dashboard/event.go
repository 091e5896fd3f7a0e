package dashboard

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/internal/plane/adminapi"
)

// maxEvents limits the tab of an object.
const maxEvents = 200

type event struct {
	Type, Reason, Message string
	Object                corev1.ObjectReference
	Last                  time.Time
	Count                 int
	Link                  string // to Object; only on the overview
}

// wireEvent is the part of a core Event that pages show.
type wireEvent struct {
	InvolvedObject           *corev1.ObjectReference
	Type, Reason, Message    string
	LastTimestamp, EventTime string
	Count                    int
	Series                   struct {
		Count            int
		LastObservedTime string
	}
}

// event returns nil for an object of another kind.
func (w *wireEvent) event() *event {
	if w.InvolvedObject == nil {
		return nil
	}
	return &event{
		Type: w.Type, Reason: w.Reason, Message: w.Message, Object: *w.InvolvedObject,
		Last: parseTime(cmp.Or(w.Series.LastObservedTime, w.LastTimestamp, w.EventTime)), Count: max(1, w.Count, w.Series.Count),
	}
}

// events returns the events that match, newest first.
func (v *viewer) events(ctx context.Context, namespace string, match fields.Set) ([]event, error) {
	r := v.resources.byName("events")
	if r == nil {
		return nil, nil
	}
	t, err := v.table(ctx, r, tablePath(r, namespace)+"&fieldSelector="+url.QueryEscape(fields.SelectorFromSet(match).String()))
	if err != nil {
		return nil, err
	}
	var all []event
	for _, row := range t.rows {
		if row.event != nil {
			all = append(all, *row.event)
		}
	}
	slices.Reverse(all) // names end in the time of creation, which orders those of one second
	slices.SortStableFunc(all, func(a, b event) int { return b.Last.Compare(a.Last) })
	return all, nil
}

// eventsOf leaves out the events of earlier objects with the same name.
func (v *viewer) eventsOf(ctx context.Context, p *page, o *objectPage) ([]event, error) {
	all, err := v.events(ctx, o.Namespace, fields.Set{"involvedObject.kind": p.Resource.Kind, "involvedObject.name": o.Name})
	return slices.DeleteFunc(all, func(e event) bool {
		return !slices.Contains([]types.UID{"", o.object.GetUID(), types.UID(o.Name)}, e.Object.UID) // a kubelet uses its node's name
	}), err
}

func (v *viewer) eventLink(p *page, e *event) string {
	return p.ObjectLink(v.resources.byKind(e.Object.APIVersion, e.Object.Kind), e.Object.Namespace, e.Object.Name)
}

// announcesProblem reports whether an event repeats the list of problems.
func (e event) announcesProblem() bool { return e.Reason == adminapi.ProblemBegan }
