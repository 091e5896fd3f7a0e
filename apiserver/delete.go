package apiserver

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metavalidation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/store"
)

// parallelWrites is how many objects of a collection are written at once, so that they share the store's disk syncs.
const parallelWrites = 16

func (c *call) delete(ctx context.Context) (*client.Response, error) { return c.deleteInTurn(ctx, nil) }

// deleteInTurn deletes one object. turn is nil unless the object is one of a collection.
func (c *call) deleteInTurn(ctx context.Context, turn *deleteTurn) (*client.Response, error) {
	if err := c.checkDelete(); err != nil {
		return nil, err
	}
	if ignore := c.req.Delete.IgnoreStoreReadErrorWithClusterBreakingPotential; ignore != nil && *ignore {
		return c.deleteUnread(ctx)
	}
	if s, name := strategyOf(c.kind), c.req.Name; c.req.Verb == client.Delete && slices.Contains(s.protected, name) {
		return nil, apierrors.NewForbidden(c.kind.GroupResource(), name, fmt.Errorf("this is a system %s and cannot be deleted", s.noun))
	}
	for {
		old, err := c.current(ctx)
		if err != nil {
			return nil, err
		}
		if c.listed != "" && c.listed != old.obj.GetUID() {
			return nil, notFound(c.kind, c.req.Name)
		}
		if err := c.preconditions(old.obj); err != nil {
			return nil, err
		}
		stale, err := turn.take()
		if err != nil {
			return nil, err
		}
		if stale {
			continue
		}
		c.beside = nil
		if err := c.guarded(ctx, old); err != nil {
			return nil, err
		}
		if !c.admitted && !c.cleansUpCRD() && !c.underWay(old.obj) {
			r := c.admissionRequest(client.Delete, nil, old.obj)
			if turn != nil {
				r.Earlier = turn.awaitEarlier
			}
			if c.kind.GracePeriod != nil && old.obj.GetDeletionTimestamp() == nil && !r.Collection { // Admission sees the period that applies.
				options := c.req.Delete
				options.GracePeriodSeconds = new(c.kind.GracePeriod(old.obj, options.GracePeriodSeconds))
				r.Delete = &options
			}
			if _, err := c.mutate(ctx, r); err != nil {
				return nil, err
			}
			if err := c.validate(ctx, r); err != nil {
				return nil, err
			}
			c.warnings = r.Warnings
		}
		turn.release()
		if c.ops, err = c.withDeletion(ctx, old.obj); err != nil {
			return nil, err
		}
		marked, gone := c.marked(old.obj, now())
		// If a delete drops the last finalizer, kube-apiserver replaces a resourceVersion precondition with an empty one, which never holds.
		if p := c.req.Delete.Preconditions; gone && marked == nil && len(old.obj.GetFinalizers()) > 0 && p != nil && p.ResourceVersion != nil && !c.req.DryRun && c.joint == nil {
			return nil, conflict(c.kind, c.req.Name, textOtherVersion, old.key, "", old.obj.GetResourceVersion())
		}
		resp := &client.Response{Object: old.obj, Deleted: gone}
		switch {
		case gone && marked != nil && c.stays(old.obj):
			resp, err = c.deleteTwice(ctx, old, marked)
		case gone:
			if resp.Object, err = c.remove(ctx, old); err == nil && marked != nil {
				marked.SetResourceVersion(resp.Object.GetResourceVersion())
				resp.Object = marked
			}
		case marked != nil:
			c.noteTrace(ctx, marked, old.obj)
			resp.Object, err = c.store(ctx, old, marked)
		case len(c.ops) > 0: // the object's deletion has begun before, perhaps for another reason
			_, err = c.commit(ctx, old.key, old, c.transaction(old.key, old, cmp.Or(old.stored, old).obj))
		}
		if err == nil {
			if report := private.Of(c.server).OnDelete; report != nil && !c.req.DryRun && old.obj.GetDeletionTimestamp() == nil {
				report(ctx, c.user, c.kind, old.obj)
			}
			return resp, nil
		}
		if retry, err := c.again(ctx, err); !retry {
			return nil, err
		}
	}
}

// withDeletion returns the writes of privateServer.WithDeletion.
func (c *call) withDeletion(ctx context.Context, old kind.Instance) ([]store.Op, error) {
	if with := private.Of(c.server).WithDeletion; with != nil && !c.req.DryRun {
		return with(ctx, c.kind, c.req.Name, old)
	}
	return nil, nil
}

// underWay reports whether the object is being deleted and the request cannot change that. Admission does not see such a request.
func (c *call) underWay(old kind.Instance) bool {
	waiting, shorter := c.gracePending(old)
	return waiting && !shorter || old.GetDeletionTimestamp() != nil && strategyOf(c.kind).keeps(old)
}

// gracePending reports whether the object is in a grace period, and whether the request shortens it.
func (c *call) gracePending(old kind.Instance) (waiting, shorter bool) {
	requested, pending := c.req.Delete.GracePeriodSeconds, old.GetDeletionGracePeriodSeconds()
	waiting = old.GetDeletionTimestamp() != nil && pending != nil && *pending > 0
	return waiting, waiting && requested != nil && *requested < *pending
}

// cleansUpCRD reports whether the server itself is deleting an object of a deleted CRD. As in kube-apiserver, admission does not see
// that: the CRD's webhooks may have been uninstalled already.
func (c *call) cleansUpCRD() bool {
	return c.kind.Terminating && c.user.Name == authn.System("apiserver").Name
}

// stays reports whether Config.DeletedStay applies. It does not when a kubelet finishes a deletion, which controllers have had time to see.
func (c *call) stays(old kind.Instance) bool {
	finishes := old.GetDeletionTimestamp() != nil && c.user.In(authn.GroupNodes)
	return c.server.cfg.DeletedStay > 0 && !finishes && !c.req.DryRun && c.joint == nil
}

// deleteTwice marks an object as deleted before it goes. Who takes it away meanwhile is no error, as upstream.
func (c *call) deleteTwice(ctx context.Context, old *entry, marked kind.Instance) (*client.Response, error) {
	stored, err := c.store(ctx, old, marked)
	if err != nil {
		return nil, err
	}
	stay := time.NewTimer(c.server.cfg.DeletedStay)
	defer stay.Stop()
	select {
	case <-stay.C:
	case <-ctx.Done(): // who has asked is gone, and it goes all the same
	}
	uid := stored.GetUID()
	last := *c
	last.admitted, last.req.Delete.Preconditions = true, &metav1.Preconditions{UID: &uid}
	resp, err := last.delete(context.WithoutCancel(ctx))
	if apierrors.IsNotFound(err) || apierrors.IsConflict(err) {
		return &client.Response{Object: stored, Deleted: true}, nil
	}
	return resp, err
}

func (c *call) checkDelete() error {
	o := &c.req.Delete
	if errs := metavalidation.ValidateDeleteOptions(o); len(errs) > 0 {
		return apierrors.NewInvalid(schema.GroupKind{Group: metav1.GroupName, Kind: "DeleteOptions"}, "", errs)
	}
	c.req.DryRun = c.req.DryRun || len(o.DryRun) > 0
	if o.GracePeriodSeconds != nil && *o.GracePeriodSeconds < 0 {
		o.GracePeriodSeconds = new(int64(1)) // what a negative period has always meant upstream
	}
	return nil
}

func (c *call) preconditions(obj kind.Instance) error {
	failed := func(field string, want, have any, event string) error {
		if strategyOf(c.kind).terseConflicts {
			return conflict(c.kind, c.req.Name, textPrecondition, field, want, have)
		}
		about := schema.GroupResource{Group: reportedKind(c.kind).Group, Resource: c.kind.Name} // not the resource: upstream's mistake
		return apierrors.NewConflict(about, c.req.Name, fmt.Errorf(
			"the %[1]s in the precondition (%[2]s) does not match the %[1]s in record (%[3]s). The object might have been %[4]s",
			field, want, have, event))
	}
	switch p := c.req.Delete.Preconditions; {
	case p != nil && p.UID != nil && *p.UID != obj.GetUID():
		return failed("UID", *p.UID, obj.GetUID(), "deleted and then recreated")
	case p != nil && p.ResourceVersion != nil && *p.ResourceVersion != obj.GetResourceVersion():
		return failed("ResourceVersion", *p.ResourceVersion, obj.GetResourceVersion(), "modified")
	}
	return nil
}

// marked decides what a delete does at the time at: the object goes, or stays as the answered copy, or (nil) as it is. What goes though it
// could have had a grace period is answered as it would have stayed.
func (c *call) marked(old kind.Instance, at metav1.Time) (obj kind.Instance, gone bool) {
	requested, pending := c.req.Delete.GracePeriodSeconds, old.GetDeletionGracePeriodSeconds()
	again := old.GetDeletionTimestamp() != nil
	waiting, shorter := c.gracePending(old)
	var unmarked kind.Instance // what is stored if the deletion itself changes nothing
	if c.before != nil {
		old = c.before(old, at)
		unmarked = old
	}
	if waiting && !shorter {
		return unmarked, false // a deletion that has begun can only be made quicker
	}
	if c.kind.Terminate != nil && !again {
		old = c.kind.Copy(old)
		c.kind.Terminate(old)
	}
	var grace int64
	switch {
	case shorter:
		grace = *requested
	case c.kind.GracePeriod != nil && !again:
		grace = max(0, c.kind.GracePeriod(old, requested))
	}
	finalizers, s := c.finalizers(old), strategyOf(c.kind)
	gone = grace == 0 && len(finalizers) == 0 && !s.keeps(old)
	switch {
	case gone && (c.kind.GracePeriod == nil || again && !shorter):
		return nil, true
	case gone:
		obj = kind.Shallow(old)
	case again && !shorter && slices.Equal(finalizers, old.GetFinalizers()):
		return unmarked, false
	default:
		obj = c.kind.Copy(old)
	}
	obj.SetFinalizers(finalizers)
	if !again {
		ends := metav1.NewTime(at.Add(time.Duration(grace) * time.Second))
		obj.SetDeletionTimestamp(&ends)
		if s.terminate != nil {
			s.terminate(obj)
		}
		if s.terminate != nil || c.kind.Terminate != nil { // upstream gives these no grace period and no new generation
			return obj, gone
		}
		obj.SetDeletionGracePeriodSeconds(&grace)
		if g := obj.GetGeneration(); g > 0 {
			obj.SetGeneration(g + 1)
		}
	} else if shorter {
		began := old.GetDeletionTimestamp().Add(-time.Duration(*pending) * time.Second)
		ends := metav1.NewTime(began.Add(time.Duration(grace) * time.Second))
		if ends.Before(&at) {
			ends = at
			grace = min(grace, 1) // it is over, and who stops the object still has to be told
		}
		obj.SetDeletionTimestamp(&ends)
		obj.SetDeletionGracePeriodSeconds(&grace)
	}
	return obj, gone
}

// finalizers are the object's with those that the propagation policy stands for.
func (c *call) finalizers(obj kind.Instance) []string {
	had := obj.GetFinalizers()
	orphan, foreground := slices.Contains(had, metav1.FinalizerOrphanDependents), slices.Contains(had, metav1.FinalizerDeleteDependents)
	switch o, s := &c.req.Delete, strategyOf(c.kind); {
	case s.ignoresPolicy != nil && s.ignoresPolicy(obj):
	case s.uncollected:
		orphan, foreground = false, false
	case o.OrphanDependents != nil: //nolint:staticcheck // clients still send it
		orphan, foreground = *o.OrphanDependents, s.foreground && !*o.OrphanDependents //nolint:staticcheck // clients still send it
	case o.PropagationPolicy != nil:
		orphan, foreground = *o.PropagationPolicy == metav1.DeletePropagationOrphan, *o.PropagationPolicy == metav1.DeletePropagationForeground
	case !orphan && !foreground:
		orphan = c.kind.OrphanByDefault
	}
	var out []string
	for _, f := range had {
		if (orphan || f != metav1.FinalizerOrphanDependents) && (foreground || f != metav1.FinalizerDeleteDependents) {
			out = append(out, f)
		}
	}
	if orphan && !slices.Contains(out, metav1.FinalizerOrphanDependents) {
		out = append(out, metav1.FinalizerOrphanDependents)
	}
	if foreground && !slices.Contains(out, metav1.FinalizerDeleteDependents) {
		out = append(out, metav1.FinalizerDeleteDependents)
	}
	return out
}

// deleteCollection deletes what a list would answer, each object as a delete would. The answer has the objects as they were when the
// collection was read; an object that others delete meanwhile is no error.
func (c *call) deleteCollection(ctx context.Context) (*client.Response, error) {
	if err := c.checkDelete(); err != nil {
		return nil, err
	}
	if ignore := c.req.Delete.IgnoreStoreReadErrorWithClusterBreakingPotential; ignore != nil && *ignore {
		return nil, apierrors.NewInvalid(schema.GroupKind{Group: metav1.GroupName, Kind: "DeleteOptions"}, "", field.ErrorList{
			field.Invalid(ignoreReadError, true, "is not allowed with DELETECOLLECTION, try again after removing the option")})
	}
	resp, err := c.list(ctx)
	if err != nil {
		return nil, err
	}
	var group errgroup.Group
	group.SetLimit(parallelWrites)
	warnings := make([][]string, len(resp.Items))
	last := startOfCollection()
	for i, obj := range resp.Items {
		if last.failed.Load() {
			break
		}
		one, turn := *c, last.next()
		one.req.Namespace, one.req.Name, one.listed = obj.GetNamespace(), obj.GetName(), obj.GetUID()
		last = turn
		group.Go(func() error {
			turn.run(ctx, &one)
			warnings[i] = one.warnings
			return turn.err
		})
	}
	err = group.Wait()
	c.warnings = slices.Compact(slices.Sorted(slices.Values(slices.Concat(warnings...))))
	if err != nil {
		return nil, err
	}
	return resp, nil
}
