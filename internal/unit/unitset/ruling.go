package unitset

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/evidence"
)

// ruling is what has been decided about a set's current rollout. Its stored form is the reason of the condition TemplateAccepted and some
// annotations, which members and clients of earlier releases keep, unlike a field. Only this file knows that form.
// Release 896201d6 reads it, including the text "revision N: ", so it cannot change while that release is supported.
type ruling struct{ worse, overruled, optedOut bool }

// The reasons of the condition TemplateAccepted while that is unknown. They tell the next leader that the set has traffic.
const (
	reasonUnserved  = "NoRequestServed"
	reasonUndecided = "RequestsUndecided"
)

// overruledPrefix precedes the evidence in the condition TemplateAccepted, if the template had been found to be worse.
const overruledPrefix = "it was told to continue, although "

func revisionPrefix(s *status) string { return fmt.Sprintf("revision %d: ", s.Revision) }

// rulingOf reads a set whose latest status, with its current template, is s.
func rulingOf(set *set, s *status) ruling {
	if s.Progress == nil {
		return ruling{}
	}
	reason, _ := storedVerdict(s)
	r := ruling{
		overruled: reason == agentapi.Overruled || set.Annotations[agentapi.ContinueAnnotation] == strconv.FormatInt(s.Revision, 10),
		optedOut:  set.Annotations[agentapi.JudgeRequestsAnnotation] == "false",
	}
	r.worse = reason == agentapi.Worse && !r.overruled && !r.optedOut
	return r
}

// storedVerdict returns the reason and the evidence of the condition TemplateAccepted, or nothing. recordRevision removes the condition
// when a rollout begins, but a released member may not have. Then only the message shows that it is about another revision.
func storedVerdict(s *status) (reason, evidence string) {
	if c := meta.FindStatusCondition(s.Conditions, agentapi.TemplateAccepted); c != nil {
		if evidence, current := strings.CutPrefix(c.Message, revisionPrefix(s)); current {
			return c.Reason, evidence
		}
	}
	return "", ""
}

// storeVerdict maintains the condition TemplateAccepted, and Progress.FailedAgent, which also halts a leader of an earlier release.
func (j judgment) storeVerdict() {
	s := &j.status
	stored, text := storedVerdict(s)
	store := func(accepted metav1.ConditionStatus, reason, text string) {
		j.setCondition(agentapi.TemplateAccepted, accepted, reason, revisionPrefix(s)+text)
	}

	switch {
	case j.ruling.overruled && stored == agentapi.Overruled:
		store(metav1.ConditionTrue, agentapi.Overruled, text)
	case j.ruling.overruled && stored == agentapi.Worse:
		j.resumes = true
		store(metav1.ConditionTrue, agentapi.Overruled, overruledPrefix+text)
	case j.ruling.overruled:
		j.resumes = true
		store(metav1.ConditionTrue, agentapi.Overruled, "it was told to continue")
	case j.verdict != worse && j.requests.Unserved && !j.trusts(j.current.Hash):
		store(metav1.ConditionUnknown, reasonUnserved, "it has yet to serve a request")
	case j.verdict == awaitsRequests && j.requests.Answer == evidence.NotYetKnown:
		store(metav1.ConditionUnknown, reasonUndecided, "its requests have yet to show that it is as good")
	case j.verdict != worse:
		j.resumes = j.resumes || stored == agentapi.Worse // the set has opted out since
		meta.RemoveStatusCondition(&s.Conditions, agentapi.TemplateAccepted)
	case stored != agentapi.Worse:
		store(metav1.ConditionFalse, agentapi.Worse, j.requests.Text)
		j.stable = new(*baselineOf(s, j.members)) // if the set had none, this one has now proven better
		latestOf(s).Proven, s.StableRevision = false, j.stable.Number
	}

	if s.Progress == nil {
		return
	}
	s.Progress.FailedAgent = ""
	if j.verdict == awaitsAgents && !j.set.Spec.Paused {
		s.Progress.FailedAgent = s.Casualties[0].Agent
	}
	if j.resumes {
		s.Progress.Time = nil
	}
}

func wasWorse(r revision) bool { return r.Result == resultWorse }

// restoreVerdict gives the new revision of s the verdict of an earlier one with the same template, if that was worse.
func restoreVerdict(set *set, s *status, earlier *revision) {
	if wasWorse(*earlier) {
		controller.SetCondition(&s.Conditions, set, metav1.Condition{
			Type: agentapi.TemplateAccepted, Status: metav1.ConditionFalse, Reason: agentapi.Worse,
			Message: revisionPrefix(s) + earlier.Message, LastTransitionTime: *cmp.Or(earlier.StartedAt, &metav1.Time{}),
		})
	}
}

// closeRuling ends the ruling of a rollout that succeeds. The history keeps the evidence against a template that was found to be worse.
func closeRuling(s *status) {
	_, text := storedVerdict(s)
	if evidence, overruled := strings.CutPrefix(text, overruledPrefix); overruled {
		latestOf(s).Result, latestOf(s).Message = resultOverruled, evidence
	}
	meta.RemoveStatusCondition(&s.Conditions, agentapi.TemplateAccepted)
}

// goalOf returns a set with the template that its units are to get, which is the stable one if its own is worse.
func goalOf(stored *set) *set {
	mayBeRestored := mayRollOut(stored) && slices.ContainsFunc(stored.Status.History, wasWorse)
	if !mayBeRestored && !meta.IsStatusConditionFalse(stored.Status.Conditions, agentapi.TemplateAccepted) {
		return stored
	}
	s := recordRevision(stored)
	if !rulingOf(stored, &s).worse {
		return stored
	}
	goal := *stored
	goal.Spec.Template = stableOf(&s).Template
	return &goal
}

// observeRequests returns what the gateways have reported about a set's rollout.
func (r *reconciler) observeRequests(set *set, members []*member, now time.Time) evidence.Verdict {
	key := r.evidenceKey(controller.Key{Namespace: set.Namespace, Name: set.Name})
	if mayRollOut(set) {
		s := recordRevision(set)
		current, stable := latestOf(&s), baselineOf(&s, members)
		if s.Progress != nil && current.Hash != stable.Hash && rulingOf(set, &s) == (ruling{}) {
			if reason, _ := storedVerdict(&s); reason == reasonUnserved || reason == reasonUndecided {
				r.pool.Evidence.Resume(key, now)
			}
			id := fmt.Sprint(set.UID, "/", s.Revision)
			return r.pool.Evidence.Judge(key, evidence.Rollout{ID: id, Updated: current.Hash, Stable: stable.Hash}, now)
		}
	}
	r.pool.Evidence.Forget(key)
	return evidence.Verdict{}
}

// releaseFailures lets the problem of a set that has failed requests end without further ones, once the units that failed them are gone.
func (r *reconciler) releaseFailures(set *set, next *status) {
	if next.StableRevision != set.Status.StableRevision || next.DesiredReplicas == 0 {
		r.pool.Evidence.Release(r.evidenceKey(controller.Key{Namespace: set.Namespace, Name: set.Name}))
	}
}

func (r *reconciler) evidenceKey(key controller.Key) evidence.Key {
	return evidence.Key{Kind: r.cfg.Units.GroupResource().String(), Namespace: key.Namespace, Name: key.Name}
}

// validateRuling checks the annotations that rulingOf reads, if a write changes them. old may be nil.
func validateRuling(obj, old kind.Instance) (errs field.ErrorList) {
	check := func(key, problem string, valid func(string) bool) {
		value, found := obj.GetAnnotations()[key]
		invalid := found && !valid(value)
		if invalid && (old == nil || old.GetAnnotations()[key] != value) {
			errs = append(errs, field.Invalid(field.NewPath("metadata", "annotations").Key(key), value, problem))
		}
	}
	check(agentapi.JudgeRequestsAnnotation, `must be "true" or "false"`, func(v string) bool { return v == "true" || v == "false" })
	check(agentapi.ContinueAnnotation, `must be the number of a revision, such as "3"`, func(v string) bool {
		n, _ := strconv.ParseInt(v, 10, 64)
		return n > 0 && strconv.FormatInt(n, 10) == v
	})
	return errs
}
