package unitset

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// byArray is the name of the index of the units that have an array's finalizer, by arrayOf.
const byArray = "unitset/array"

// nameIndex assigns a new unit to an index of an array. The unit must have labels and annotations.
func nameIndex(unit kind.Instance, owner *set, index int) {
	unit.SetGenerateName("")
	unit.SetName(memberName(owner, index))
	unit.SetFinalizers([]string{agentapi.RecordFinalizer})
	unit.GetLabels()[agent.IndexLabel] = strconv.Itoa(index)
	unit.GetAnnotations()[agentapi.ArrayAnnotation] = agentapi.Running
}

// FollowArray adds to the needs of a unit that its array is suspended or canceled.
func FollowArray(unit kind.Instance, needs *agent.Needs) {
	switch unit.GetAnnotations()[agentapi.ArrayAnnotation] {
	case agentapi.Suspended:
		needs.Suspended = true
	case agentapi.Canceled:
		needs.Canceled = true
	}
}

func isHeld(unit kind.Instance) bool {
	return slices.Contains(unit.GetFinalizers(), agentapi.RecordFinalizer)
}

// arrayOf returns the key of the array that has created a unit, even if that no longer owns it.
func arrayOf(unit kind.Instance) controller.Key {
	return controller.Key{Namespace: unit.GetNamespace(), Name: cmp.Or(agentapi.SetOfName(unit.GetName()), unit.GetName())}
}

// watchHeldUnits queues the array of a unit that has its finalizer, but is no longer its own.
func (r *reconciler) watchHeldUnits() error {
	r.units.OnChange(func(_, unit kind.Instance) {
		orphaned := unit != nil && isHeld(unit) && (!r.Controls(unit) || setOf(unit) != arrayOf(unit))
		if orphaned {
			r.queue.Enqueue(arrayOf(unit))
		}
	})
	return r.units.AddIndex(byArray, func(unit kind.Instance) []string {
		if !isHeld(unit) {
			return nil
		}
		return []string{arrayOf(unit).String()}
	})
}

// releaseOrphans removes the finalizers of the units with a set's name whose results no array will record.
func (r *reconciler) releaseOrphans(ctx context.Context, key controller.Key) error {
	recordedBy := func(obj kind.Instance) func(kind.Instance) bool {
		return func(unit kind.Instance) bool {
			return obj.GetDeletionTimestamp() == nil && isArray(obj) && controller.OwnedBy(unit, obj)
		}
	}
	orphans := r.units.ByIndex(byArray, key.String())
	if obj, exists := r.sets.Get(key.Namespace, key.Name); exists {
		orphans = slices.DeleteFunc(orphans, recordedBy(obj))
	}
	if len(orphans) == 0 {
		return nil
	}
	// The cache may lack an array that exists, as after a failover.
	if obj, err := client.For(r.client, kind.Untyped(r.cfg.Kind)).Get(ctx, key.Namespace, key.Name); err == nil {
		orphans = slices.DeleteFunc(orphans, recordedBy(obj))
	} else if !apierrors.IsNotFound(err) {
		return err
	}
	edits := make([]edit, len(orphans))
	for i, unit := range orphans {
		edits[i] = edit{member: &member{unit: unit}, release: true}
	}
	return r.editUnits(ctx, edits)
}

// editUnits skips the units that have changed since they were read. Their events cause another plan.
func (r *reconciler) editUnits(ctx context.Context, edits []edit) error {
	units := client.For(r.client, kind.Untyped(r.cfg.Units))
	return inBatches(edits, func(e edit) error {
		_, err := units.Update(ctx, e.applyTo(r.cfg.Units.Copy(e.unit)))
		if e.restart && apierrors.IsForbidden(err) { // the proposal gets the error, for the command that waits for it
			declined := r.cfg.Units.Copy(e.unit)
			annotate(declined, agentapi.ProposedRestartAnnotation, err.Error())
			_, err = units.Update(ctx, declined)
		}
		if e.worse && isRejected(err) { // the mark only saves some requests
			return nil
		}

		if err == nil || apierrors.IsConflict(err) || apierrors.IsNotFound(err) {
			return nil
		}
		return fmt.Errorf("update %s: %w", r.cfg.Units.Name, err)
	})
}

func (e edit) applyTo(unit kind.Instance) kind.Instance {
	if e.release {
		unit.SetFinalizers(slices.DeleteFunc(unit.GetFinalizers(), func(name string) bool { return name == agentapi.RecordFinalizer }))
	}
	delete(unit.GetAnnotations(), e.drop)
	if e.restart {
		annotate(unit, agentapi.RestartAnnotation, agentapi.RunID(e.status.Fence, e.status.Starts))
	}
	if e.awake {
		annotate(unit, agentapi.AwakeAnnotation, "true")
	}
	if e.worse {
		annotate(unit, agentapi.WorseAnnotation, "true")
	}
	if e.want != "" {
		annotate(unit, agentapi.ArrayAnnotation, e.want)
	}
	return unit
}

func annotate(unit kind.Instance, name, value string) {
	unit.SetAnnotations(labels.Merge(unit.GetAnnotations(), labels.Set{name: value}))
}

// recordEnd records an event if the status that was just written has ended an array.
func (r *reconciler) recordEnd(obj kind.Instance, p *plan) {
	c := meta.FindStatusCondition(p.status.Conditions, agentapi.Progressing)
	if !hasEnded(c.Reason) || hasEnded(reasonOf(&p.set.Status)) {
		return
	}
	eventType := corev1.EventTypeNormal
	if c.Reason == agentapi.IndexesFailed {
		eventType = corev1.EventTypeWarning
	}
	r.recorder.Event(obj, eventType, c.Reason, "%s", c.Message)
}

// arrayPace collects the changes of an array's units for a shorter time than those of other sets, since each may free a place.
func (p *plan) arrayPace() pace { return pace{delay: controller.IntervalFor(len(p.members))} }
