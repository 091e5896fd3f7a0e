package datacopy

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

const (
	// resurveyAfter limits how long a drain relies on its watches, which a silent member leaves open.
	resurveyAfter = 30 * time.Second

	// maxWatchedMembers limits the watches of a drain, since each returning member takes two. A drain that waits for more polls.
	maxWatchedMembers = 16
)

// subject is some objects whose changes can give a waiting drain work, or end it.
type subject struct {
	kind      *kind.Kind
	namespace string
	selectors metav1.ListOptions
	concerns  func(kind.Instance) bool // nil means all that are selected
}

// awaitChange returns when another survey may find other work. It waits at least pollInterval, and no longer if it cannot watch.
func (d *drainer) awaitChange(ctx context.Context, work drainWork) {
	if d.mayNotWatch || work.revision == 0 || len(work.returning) > maxWatchedMembers {
		rungroup.Sleep(ctx, pollInterval)
		return
	}

	watching, stop := context.WithTimeout(ctx, resurveyAfter)
	defer stop()
	var watches sync.WaitGroup
	var denied atomic.Bool
	for _, s := range d.subjects(work) {
		watches.Go(func() {
			defer stop()
			if err := s.awaitEvent(watching, d.Client, work.revision); apierrors.IsForbidden(err) || apierrors.IsMethodNotSupported(err) {
				denied.Store(true)
			}
		})
	}
	rungroup.Sleep(ctx, pollInterval)
	watches.Wait()
	d.mayNotWatch = denied.Load()
}

// subjects returns the records and the pinned units of the agent, and the unit and the set of each returning member.
func (d *drainer) subjects(work drainWork) []subject {
	records := subject{kind: kind.Lease.Kind(), namespace: agentapi.LeaseNamespace}
	records.selectors.LabelSelector = agentapi.DataLabel + "=true"
	records.concerns = func(obj kind.Instance) bool {
		lease, _ := obj.(*coordinationv1.Lease)
		record := agentapi.DataRecordOf(lease)
		if record == nil {
			return false
		}
		return slices.Contains(work.starting, record.Owner) || (record.Current() != nil && record.Current().Agent == d.Agent)
	}
	subjects := []subject{records}

	for _, units := range d.Runs {
		declared := units.Untyped()
		k := declared.Kind.Kind()
		statusOf, _ := agentapi.LocateStatus[agent.UnitStatus](k.GoType()) // the survey has reported an error
		pinned := func(unit kind.Instance) bool { return statusOf(unit).Data() != nil && statusOf(unit).Data().Pinned }
		subjects = append(subjects, subject{kind: k, selectors: withField(agentapi.UnitField, d.Agent), concerns: pinned})

		for _, record := range work.returning {
			if owner := record.Owner; owner.Resource == k.String() {
				subjects = append(subjects,
					subject{kind: k, namespace: owner.Namespace, selectors: withField("metadata.name", owner.Name)},
					subject{kind: declared.Sets, namespace: owner.Namespace, selectors: withField("metadata.name", record.Set().Name)})
			}
		}
	}
	return subjects
}

func withField(field, value string) metav1.ListOptions {
	return metav1.ListOptions{FieldSelector: fields.OneTermEqualSelector(field, value).String()}
}

// awaitEvent returns nil at the first change after a revision that concerns the drain.
func (s subject) awaitEvent(ctx context.Context, c client.Client, revision int64) error {
	s.selectors.ResourceVersion = client.FormatRevision(revision)
	watcher, err := c.Watch(ctx, &client.Request{Verb: client.Watch, Kind: s.kind, Namespace: s.namespace, List: s.selectors})
	if err != nil {
		return err
	}
	defer func() { _ = watcher.Close() }()

	for {
		event, err := watcher.Next(ctx)
		if err != nil {
			return err
		}
		if event.Type != client.Bookmark && (s.concerns == nil || s.concerns(event.Object)) {
			return nil
		}
	}
}
