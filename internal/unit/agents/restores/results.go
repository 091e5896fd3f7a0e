package restores

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/lastingdata"
	"github.com/keelson-dev/keelson/internal/unit/unitset"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// AwaitsResults returns why a job may not start yet, or "". It may have ended after the backup, which only its agent knows.
//
// A job without Policy.MaxStarts also runs again if its agent is lost before it reports, so it waits for no other agent that stays silent.
func (s *Server) AwaitsResults(ctx context.Context, k *lastingdata.Keeper, unit kind.Instance) (string, error) {
	policy := k.Status(unit).Policy
	isJob := policy.Restart != agent.Always && !k.ReplacedBySet(unit)
	if s.RestoredCluster() == 0 || !isJob || k.Status(unit).Reason == unitstate.ReasonContinued {
		return "", nil
	}
	restore, err := s.records.ReadRestore(ctx)
	if err != nil {
		return "", err
	}
	why := restore.WhyUnsettled(s.Timeout)
	if restore.Settled() {
		silent := restore.Unheard()
		awaitsAll := policy.MaxStarts > 0 && len(silent) > 0
		if !awaitsAll && !slices.Contains(silent, k.Status(unit).Agent) {
			return "", nil
		}
		why = fmt.Sprintf("the control plane was restored, and the unit may have ended on an agent that has not reported since, "+
			"such as %s: start those agents, or delete their objects", silent[0])
	}
	if restored, err := isRestored(ctx, restore, k, unit); !restored {
		return "", err
	}
	return why, nil
}

// isRestored reports whether a unit may have run before the restore: the backup has it or its array, or a schedule has created it again.
func isRestored(ctx context.Context, restore *lastingdata.Restore, k *lastingdata.Keeper, unit kind.Instance) (bool, error) {
	job, of, err := jobOf(ctx, k, unit)
	switch {
	case job == nil:
		return false, err
	case isRepeated(restore, job):
		return true, nil
	}
	return k.InBackup(ctx, restore, of, job)
}

// jobOf returns a unit's array, or else the unit, and its kind. It returns nil if the array is gone.
func jobOf(ctx context.Context, k *lastingdata.Keeper, unit kind.Instance) (kind.Instance, *kind.Kind, error) {
	if !k.InSet(unit) || !agentapi.InArray(unit.GetAnnotations()) {
		return unit, k.Units, nil
	}
	owner := controller.OwnerOf(unit)
	array, err := k.ReadSet(ctx, unit.GetNamespace(), owner.Name, owner.UID)
	return array, k.Sets.Kind(), err
}

// isRepeated reports whether a unit or an array is a schedule's run for a time before the restore. Its name has that time, so the name
// identifies the run although the UID is new.
func isRepeated(restore *lastingdata.Restore, job kind.Instance) bool {
	due := agentapi.TimeOf(job, agentapi.ScheduledAnnotation)
	return !due.IsZero() && restore.FollowsTime(due)
}

// adoptResult ends the job of a result, if a restore has lost that. A result that cannot be stored must not keep back the others.
func (r *review) adoptResult(ctx context.Context, result *agentapi.Result) error {
	k := r.kinds[result.Resource]
	if k == nil || result.Name == "" || r.restore.Cluster() == 0 {
		return nil
	}
	err := r.storeResult(ctx, k, result)
	for tries := 1; apierrors.IsConflict(err) && tries < 5; tries++ { // the controllers are writing to the same objects
		err = r.storeResult(ctx, k, result)
	}
	if apierrors.IsForbidden(err) || apierrors.IsInvalid(err) || apierrors.IsBadRequest(err) {
		return nil
	}
	return client.IgnoreNotFound(err)
}

func (r *review) storeResult(ctx context.Context, k *unitKind, result *agentapi.Result) error {
	u, err := k.get(ctx, result.Namespace, result.Name)
	if err != nil {
		return err
	}
	// An array or a schedule creates a unit again with another UID. Many agents know its name, so that counts only until they have reported.
	byName := r.restore.Awaits(r.id.Name)
	switch {
	case u == nil && byName && result.Array != "":
		return r.recordIndex(ctx, k, result)
	case u == nil || u.status.Ended():
		return nil
	case u.GetUID() != result.UID:
		job, _, err := jobOf(ctx, k.Keeper, u.Instance)
		sameJob := job != nil && (job.GetUID() == result.Array || isRepeated(r.restore, job))
		if !byName || !sameJob {
			return err
		}
	}
	if restored, err := isRestored(ctx, r.restore, k.Keeper, u.Instance); !restored || k.ReplacedBySet(u.Instance) {
		return err
	}

	ended, err := k.withResult(ctx, u.Instance, result)
	if err != nil {
		return err
	}
	reported := *k.Status(ended)
	reported.Agent, reported.StartedGeneration = r.id.Name, min(reported.StartedGeneration, u.GetGeneration())
	event := unitstatus.AdoptResult{Result: &reported, Retry: u.needs.Retry}
	runsAgain := unitstatus.MayRun(u.status) && !r.restore.Follows(u.status.Fence)
	if !r.restore.Follows(reported.Fence) || runsAgain || !event.Applies(u.status) {
		return nil
	}
	return k.Send(ctx, r.Client, u.withOwnFieldsOf(ended), event)
}

// recordIndex stores the result of an index that has no unit.
func (r *review) recordIndex(ctx context.Context, k *unitKind, result *agentapi.Result) error {
	if k.Sets == nil {
		return nil
	}
	set, err := client.For(k.Client, kind.Untyped(k.Sets.Kind())).Get(ctx, result.Namespace, agentapi.SetOfName(result.Name))
	if err != nil || (set.GetUID() != result.Array && !isRepeated(r.restore, set)) {
		return err
	}
	ended, err := k.withResult(ctx, nil, result)
	if err != nil {
		return err
	}
	s := k.Status(ended)
	if event := (unitstatus.AdoptResult{Result: s, Retry: k.Sets.TemplateNeeds(set).Retry}); !event.Final() || !r.restore.Follows(s.Fence) {
		return nil
	}
	return unitset.RecordResult(ctx, r.Client, k.Sets.Kind(), set, result.Name, s.Phase == agent.Succeeded)
}

// withResult returns a unit with the status of a result, in the storage version. A conversion may need stored, which can be nil.
func (k *unitKind) withResult(ctx context.Context, stored kind.Instance, result *agentapi.Result) (kind.Instance, error) {
	version := k.versions[result.APIVersion]
	if version == nil {
		return nil, apierrors.NewBadRequest("the result has an unknown version")
	}
	obj := version.New()
	if stored != nil {
		converted, err := version.FromStored(ctx, []kind.Instance{stored})
		if err != nil {
			return nil, apierrors.NewBadRequest(err.Error())
		}
		obj = version.Copy(converted[0])
	}

	statusOf(obj).SetZero()
	err := json.Unmarshal(result.Status, statusOf(obj).Addr().Interface())
	if err == nil {
		obj, err = version.ToStored(ctx, obj)
	}
	if err != nil {
		return nil, apierrors.NewBadRequest(err.Error())
	}
	return obj, nil
}
