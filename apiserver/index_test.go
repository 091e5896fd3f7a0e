package apiserver_test

import (
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

type choreStatus struct {
	Agent string `json:"agent,omitempty"`
}

type chore = kind.Object[struct{}, choreStatus]

func TestEventsAreIndexedByTheirObject(t *testing.T) {
	var reads atomic.Int32
	kinds := builtin.Kinds()
	at := slices.IndexFunc(kinds, kind.Event.Kind().Is)
	fields := maps.Clone(kinds[at].Fields)
	fields["involvedObject.kind"] = func(kind.Instance) string {
		reads.Add(1)
		return "Job"
	}
	counted := kinds[at].With(kind.Strategy{Fields: fields})
	_, c := start(t, func(cfg *apiserver.Config) {
		cfg.Kinds[slices.IndexFunc(cfg.Kinds, counted.Is)] = counted
	})

	events := client.For(c, kind.Event)
	for i := range 10 {
		about := corev1.ObjectReference{Kind: "Job", Namespace: "default", Name: fmt.Sprint("job-", i)}
		_, err := events.Create(t.Context(), &corev1.Event{Namespace: "default", Name: about.Name, InvolvedObject: about})
		require.NoError(t, err)
	}
	page, err := events.List(t.Context(), func(r *client.Request) {
		r.List.FieldSelector = "involvedObject.kind=Job,involvedObject.name=job-3"
	})
	require.NoError(t, err)
	require.Len(t, page.Items, 1)
	require.EqualValues(t, 1, reads.Load())
}

func TestIndexedField(t *testing.T) {
	for _, version := range []string{"v1", "v2"} {
		t.Run(version, func(t *testing.T) {
			var others atomic.Int32 // how often an object of another agent was read or converted
			agent := func(obj kind.Instance) string {
				if obj.(*chore).Status.Agent == "other" {
					others.Add(1)
				}
				return obj.(*chore).Status.Agent
			}
			stored := kind.Must(kind.Define[struct{}, choreStatus]("example.com/v2", "Chore")).With(kind.Strategy{IndexedField: "status.agent"})
			require.ErrorContains(t, stored.Kind().Complete(), `IndexedField: "status.agent" is not a key of Fields`)
			stored = stored.With(kind.Strategy{Fields: map[string]func(kind.Instance) string{"status.agent": agent}})
			same := func(c *chore) (*chore, error) {
				return &chore{ObjectMeta: c.ObjectMeta, Status: choreStatus{agent(c)}}, nil
			}
			older := kind.Must(kind.Define[struct{}, choreStatus]("example.com/v1", "Chore")).Version(kind.Conversions(stored, same, same))
			_, c := start(t, func(cfg *apiserver.Config) { cfg.Kinds = append(testKinds(), stored.Kind(), older.Kind()) })
			ctx, chores, asked := t.Context(), client.For(c, stored), map[string]kind.Type[*chore]{"v1": older, "v2": stored}[version]
			bind := func(name, to string) {
				_, err := chores.MutateStatus(ctx, "default", name, func(c *chore) error {
					c.Status.Agent = to
					return nil
				})
				require.NoError(t, err)
			}
			list := func(selector string) (names string) {
				o := metav1.ListOptions{FieldSelector: selector, Limit: 1}
				for {
					page, err := c.Do(ctx, &client.Request{Verb: client.List, Kind: asked.Kind(), Namespace: "default", List: o})
					require.NoError(t, err)
					require.Len(t, page.Items, 1)
					names += page.Items[0].GetName()
					if o.Continue = page.Continue; o.Continue == "" {
						return names
					}
				}
			}
			w, err := client.For(c, asked).Watch(ctx, func(r *client.Request) { r.List.FieldSelector = "status.agent=mine" })
			require.NoError(t, err)
			defer func() { require.NoError(t, w.Close()) }()
			for i, to := range []string{"mine", "other", "mine", "mine", "mine"} {
				_, err := chores.Create(ctx, &chore{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: fmt.Sprint(i)}})
				require.NoError(t, err)
				bind(fmt.Sprint(i), to)
				if to == "other" {
					_, err = chores.List(ctx) // waits for the cache
					require.NoError(t, err)
					others.Store(0)
					continue
				}
				e, err := w.Next(ctx)
				require.NoError(t, err)
				require.Equal(t, fmt.Sprint("ADDED ", i), fmt.Sprint(e.Type, " ", e.Object.GetName()))
			}
			bind("2", "")
			require.NoError(t, chores.Delete(ctx, "default", "3"))
			for _, want := range []string{"DELETED 2", "DELETED 3"} {
				e, err := w.Next(ctx)
				require.NoError(t, err)
				require.Equal(t, want, fmt.Sprint(e.Type, " ", e.Object.GetName()))
			}
			require.Zero(t, others.Load(), "the watch")
			require.Equal(t, "04", list("status.agent=mine"))
			require.Equal(t, "2", list("status.agent="))
			require.Equal(t, "2", list("metadata.name=2"))
			require.Zero(t, others.Load(), "the lists")
			require.Equal(t, "014", list("status.agent!="))
		})
	}
}
