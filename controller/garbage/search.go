package garbage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

const (
	viewPatience = 3 * time.Second  // how long to wait for a view before asking the server instead
	pollPeriod   = 10 * time.Second // between two checks of something that no view reports
)

// findings is the result of a search for an owner's dependents.
type findings struct {
	dependents []dependent
	stalled    []*watched // kinds whose view is behind
	unlisted   []string   // those of them that the server cannot list either, each with its error; dependents has only what their view shows
}

// search finds the dependents that an owner had at a resource version or later. namespace is the owner's.
func (c *collector) search(ctx context.Context, owner types.UID, namespace, resourceVersion string) (findings, error) {
	var found findings
	revision, err := client.ParseRevision(resourceVersion)
	if err != nil {
		return found, err
	}
	patience, cancel := context.WithTimeout(ctx, viewPatience)
	defer cancel()
	if c.definitions != nil && !c.definitions.reaches(patience, revision) { // it determines which kinds exist
		return found, fmt.Errorf("the view of %s does not reach revision %d", c.definitions.kind, revision)
	}
	for _, w := range c.graph.Load().kinds {
		current := w.reaches(patience, revision)
		objects := w.objects.Dependents(owner)
		if !current && (w.kind.Namespaced || namespace == "") {
			found.stalled = append(found.stalled, w)
			listed, err := w.list(ctx, owner, namespace)
			switch {
			case err == nil:
				objects = listed
			case ctx.Err() == nil && unlistable(err):
				found.unlisted = append(found.unlisted, fmt.Sprintf("%s: %v", w.kind, err))
			default:
				return found, fmt.Errorf("list %s: %w", w.kind, err)
			}
		}
		for _, obj := range objects {
			found.dependents = append(found.dependents, dependent{w, obj})
		}
	}
	return found, nil
}

// list asks the server for an owner's dependents of this kind.
func (w *watched) list(ctx context.Context, owner types.UID, namespace string) ([]kind.Instance, error) {
	ctx, cancel := context.WithTimeout(ctx, controller.ViewTimeout)
	defer cancel()
	page, err := w.typed().List(ctx, client.InNamespace(namespace))
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(slices.Clone(page.Items), func(obj kind.Instance) bool {
		return !slices.ContainsFunc(obj.GetOwnerReferences(), func(ref metav1.OwnerReference) bool { return ref.UID == owner })
	}), nil
}

// unlistable reports whether a list has failed because of its kind, and not because the server is busy or unreachable, which is worth a
// retry.
func unlistable(err error) bool {
	var status apierrors.APIStatus
	return errors.Is(err, context.DeadlineExceeded) || (errors.As(err, &status) && !apierrors.IsTooManyRequests(err))
}

// reaches waits until the view's handlers have seen a revision. A view that failed to reach an earlier one is not waited for until it has.
func (w *watched) reaches(ctx context.Context, revision int64) bool {
	stalled := w.objects.Revision() < w.stalledAt.Load()
	if stalled {
		var cancel context.CancelFunc
		ctx, cancel = context.WithCancel(ctx)
		cancel() // WaitTold still asks the server for progress
	}
	err := w.objects.WaitTold(ctx, revision)
	if err != nil && !stalled {
		w.stalledAt.Store(revision)
	}
	return err == nil
}

// awaitSync gives a view that is still starting a moment to sync.
func (w *watched) awaitSync(ctx context.Context) {
	if w.objects.Revision() > 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, viewPatience)
	defer cancel()
	w.reaches(ctx, 1)
}
