package watch_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keelson-dev/keelson/watch"
)

func Example() {
	log, err := watch.New(watch.Config[string]{MaxEvents: 1000})
	if err != nil {
		fmt.Println(err)
		return
	}
	cursor, err := log.Open(1, watch.Selector{Prefix: "/pods/"})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer cursor.Close()
	log.Append(1, []watch.Event[string]{{Key: "/pods/a", Value: "created"}, {Key: "/nodes/n", Value: "created"}})
	log.Append(2, []watch.Event[string]{{Key: "/nodes/n", Value: "changed"}})
	log.Append(3, []watch.Event[string]{{Key: "/pods/a", Value: "deleted"}})
	events, revision, err := cursor.Next(context.Background())
	for _, e := range events {
		fmt.Println(e.Revision, e.Key, e.Value)
	}
	fmt.Println("seen everything up to", revision, err)
	// Output:
	// 1 /pods/a created
	// 3 /pods/a deleted
	// seen everything up to 3 <nil>
}

func ExampleCursor_Progress() {
	log, _ := watch.New(watch.Config[string]{})
	cursor, _ := log.Open(0, watch.Selector{Key: "/pods/a"})
	defer cursor.Close()
	log.Append(7, []watch.Event[string]{{Key: "/pods/b"}})
	cursor.Progress()
	events, revision, _ := cursor.Next(context.Background())
	fmt.Println(len(events), revision)
	// Output: 0 7
}

func ExampleCompactedError() {
	log, _ := watch.New(watch.Config[string]{MaxEvents: 1})
	log.Append(1, []watch.Event[string]{{Key: "/a"}})
	log.Append(2, []watch.Event[string]{{Key: "/b"}})
	_, err := log.Open(1, watch.Selector{})
	compacted, ok := errors.AsType[*watch.CompactedError](err)
	fmt.Println(errors.Is(err, watch.ErrCompacted), ok, compacted.CompactRevision)
	// Output: true true 1
}

// A publisher without storage takes its first revision from the clock. A reader from before a restart then gets ErrCompacted and starts
// over, provided that the clock was not set back.
func ExampleConfig_restart() {
	before, _ := watch.New(watch.Config[string]{Start: time.Now().Add(-time.Minute).UnixNano()})
	if err := before.Append(before.Revision()+1, []watch.Event[string]{{Key: "/a"}}); err != nil {
		fmt.Println(err)
	}
	seen := before.Revision()

	restarted, _ := watch.New(watch.Config[string]{Start: time.Now().UnixNano()})
	_, err := restarted.Open(seen+1, watch.Selector{})
	fmt.Println(errors.Is(err, watch.ErrCompacted))
	// Output: true
}
