package membership

import (
	"context"
	"io"
	"time"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

const watchInterval = time.Second

// watcher polls the members. There is no history, so a watch from a resourceVersion begins with every member as modified.
type watcher struct {
	api    *api
	req    client.Request
	until  time.Time // zero means no timeout
	known  map[string]*Object
	events []client.Event
}

// Watch implements client.Client.
func (a *api) Watch(ctx context.Context, req *client.Request) (client.Watcher, error) {
	w := &watcher{api: a, req: *req}
	if seconds := req.List.TimeoutSeconds; seconds != nil {
		w.until = time.Now().Add(time.Duration(*seconds) * time.Second)
	}
	streamed := req.List.SendInitialEvents != nil && *req.List.SendInitialEvents
	first := client.Modified
	if version := req.List.ResourceVersion; streamed || version == "" || version == "0" {
		first = client.Added
	}
	revision, err := w.poll(ctx, first)
	if err != nil {
		return nil, err
	}
	if streamed {
		w.events = append(w.events, client.Event{Type: client.Bookmark, Revision: revision, InitialEventsEnd: true})
	}
	return w, nil
}

// poll queues the changes since the last poll. unknown is the event type for members that it has not seen.
func (w *watcher) poll(ctx context.Context, unknown client.EventType) (int64, error) {
	items, revision, err := w.api.list(ctx, &w.req)
	if err != nil {
		return 0, err
	}
	before := w.known
	w.known = map[string]*Object{}
	for _, item := range items {
		obj := item.(*Object)
		if old := before[obj.Name]; old == nil {
			w.events = append(w.events, client.Event{Type: unknown, Object: obj, Revision: revision})
		} else if old.Status != obj.Status {
			w.events = append(w.events, client.Event{Type: client.Modified, Object: obj, Revision: revision})
		}
		w.known[obj.Name] = obj
		delete(before, obj.Name)
	}
	for _, obj := range before {
		w.events = append(w.events, client.Event{Type: client.Deleted, Object: obj, Revision: revision})
	}
	return revision, nil
}

func (w *watcher) Next(ctx context.Context) (client.Event, error) {
	for len(w.events) == 0 {
		if (!w.until.IsZero() && time.Now().After(w.until)) || !rungroup.Sleep(ctx, watchInterval) {
			return client.Event{}, io.EOF
		}
		if _, err := w.poll(ctx, client.Added); err != nil {
			return client.Event{}, err
		}
	}
	e := w.events[0]
	w.events = w.events[1:]
	return e, nil
}

func (w *watcher) Close() error { return nil }
