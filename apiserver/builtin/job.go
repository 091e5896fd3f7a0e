package builtin

import (
	"maps"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/duration"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

func jobs() behaviour[*batchv1.Job] {
	return behaviour[*batchv1.Job]{
		defaults:       defaultJob,
		prepare:        prepareJob,
		validate:       validateJob,
		validateStatus: validateJobStatus,
		warnings:       jobWarnings,
		status:         true,
		// Pods stay when a job is deleted and nobody says otherwise, as they do with replication controllers: clients of old rely on it.
		orphanByDefault: true,
		fields: map[string]func(*batchv1.Job) string{
			"status.successful": func(j *batchv1.Job) string { return integer(int64(j.Status.Succeeded)) },
		},
		columns: append([]kind.Column{
			nameColumn(),
			column("Status", "Condition of the job", func(j *batchv1.Job, _ time.Time) any { return jobState(j) }),
			column("Completions", "Pods that succeeded of those wanted", func(j *batchv1.Job, _ time.Time) any { return jobCompletions(j) }),
			column("Duration", "Time from start to completion, or so far", func(j *batchv1.Job, now time.Time) any { return jobDuration(j, now) }),
			ageColumn(),
		}, templateColumns(func(j *batchv1.Job) (*metav1.LabelSelector, containers) {
			return j.Spec.Selector, j.Spec.Template.Spec.Containers
		})...),
	}
}

func defaultJob(j *batchv1.Job) {
	if len(j.Labels) == 0 && j.Spec.Template.Labels != nil {
		j.Labels = j.Spec.Template.Labels // the same map: they share what prepareJob adds
	}
	defaultJobSpec(&j.Spec)
}

func defaultJobSpec(s *batchv1.JobSpec) {
	if s.Completions == nil && s.Parallelism == nil { // with only parallelism set, the pods work on a queue of their own
		setPtr(&s.Completions, 1)
	}
	setPtr(&s.Parallelism, 1)
	if s.BackoffLimit == nil {
		limit := int32(6)
		if s.BackoffLimitPerIndex != nil { // failures count per index, the job as a whole has no limit
			limit = 1<<31 - 1
		}
		s.BackoffLimit = &limit
	}
	setPtr(&s.CompletionMode, batchv1.NonIndexedCompletion)
	setPtr(&s.Suspend, false)
	setPtr(&s.ManualSelector, false)
	if s.PodReplacementPolicy == nil {
		policy := batchv1.TerminatingOrFailed
		if s.PodFailurePolicy != nil {
			policy = batchv1.Failed
		}
		s.PodReplacementPolicy = &policy
	}
	defaultJobTemplate(s)
}

// defaultJobTemplate fills in what a template of jobs has too. The jobs' own defaults come when they are made: that a template has no number
// of completions means something else than that a job has none.
func defaultJobTemplate(s *batchv1.JobSpec) {
	if p := s.PodFailurePolicy; p != nil {
		for i := range p.Rules {
			for j := range p.Rules[i].OnPodConditions {
				set(&p.Rules[i].OnPodConditions[j].Status, corev1.ConditionTrue)
			}
		}
	}
	defaultPodSpec(&s.Template.Spec)
}

type label struct{ name, value string }

// jobLabels are those that the pods of a job have, so that it finds them.
func jobLabels(j *batchv1.Job) []label {
	uid := string(j.UID)
	return []label{{"controller-uid", uid}, {"job-name", j.Name}, {batchv1.ControllerUidLabel, uid}, {batchv1.JobNameLabel, j.Name}}
}

// prepareJob generates the selector of a new job from its UID, so that two jobs never fight over pods. What a client wrote stays, and is refused
// where it is wrong.
func prepareJob(j, old *batchv1.Job) {
	dropUnservedOfJob(&j.Spec)
	if old != nil {
		return
	}
	if !deref(j.Spec.ManualSelector) {
		if j.Spec.Template.Labels == nil {
			j.Spec.Template.Labels = make(map[string]string)
		}
		setPtr(&j.Spec.Selector, metav1.LabelSelector{})
		if j.Spec.Selector.MatchLabels == nil {
			j.Spec.Selector.MatchLabels = make(map[string]string, 1)
		}
		for _, l := range jobLabels(j) {
			missing(j.Spec.Template.Labels, l.name, l.value)
		}
		missing(j.Spec.Selector.MatchLabels, batchv1.ControllerUidLabel, string(j.UID))
	}
	if len(j.Labels) == 0 {
		j.Labels = j.Spec.Template.Labels
	}
	j.Labels = maps.Clone(j.Labels)
}

// missing adds an entry that is not there.
func missing(m map[string]string, key, value string) {
	if _, ok := m[key]; !ok {
		m[key] = value
	}
}

func dropUnservedOfJob(s *batchv1.JobSpec) {
	s.Scheduling = nil
	dropUnserved(&s.Template.Spec)
}

func jobWarnings(j, old *batchv1.Job) []string {
	return append(manyIndexes(&j.Spec, old == nil || old.Generation != j.Generation, field.NewPath("spec")),
		warnOfPods(true, field.NewPath("spec", "template"), func(j *batchv1.Job) *corev1.PodTemplateSpec { return &j.Spec.Template })(j, old)...)
}

// manyIndexes warns of jobs whose status may not hold all indexes that fail.
func manyIndexes(s *batchv1.JobSpec, changed bool, at *field.Path) []string {
	if !changed || !indexed(s) || deref(s.Completions) <= manyCompletions || deref(s.Parallelism) <= fewAtOnce {
		return nil
	}
	return []string{at.String() + ": In Indexed Jobs with a number of completions higher than 10^5 and a parallelism higher than 10^4, Kubernetes might not be able to track completedIndexes when a big number of indexes fail"}
}

// jobState names the condition that says most about where a job stands.
func jobState(j *batchv1.Job) string {
	has := func(t batchv1.JobConditionType) bool {
		for _, c := range j.Status.Conditions {
			if c.Type == t {
				return c.Status == corev1.ConditionTrue
			}
		}
		return false
	}
	for _, t := range []batchv1.JobConditionType{batchv1.JobComplete, batchv1.JobFailed} {
		if has(t) {
			return string(t)
		}
	}
	switch {
	case j.DeletionTimestamp != nil:
		return "Terminating"
	case has(batchv1.JobSuspended):
		return string(batchv1.JobSuspended)
	case has(batchv1.JobFailureTarget):
		return string(batchv1.JobFailureTarget)
	case has(batchv1.JobSuccessCriteriaMet):
		return string(batchv1.JobSuccessCriteriaMet)
	}
	return "Running"
}

func jobCompletions(j *batchv1.Job) string {
	if j.Spec.Completions != nil {
		return ratio(j.Status.Succeeded, *j.Spec.Completions)
	}
	if n := deref(j.Spec.Parallelism); n > 1 {
		return ratio(j.Status.Succeeded, 1) + " of " + integer(int64(n))
	}
	return ratio(j.Status.Succeeded, 1)
}

func jobDuration(j *batchv1.Job, now time.Time) string {
	if j.Status.StartTime == nil {
		return ""
	}
	end := now
	if j.Status.CompletionTime != nil {
		end = j.Status.CompletionTime.Time
	}
	return duration.HumanDuration(end.Sub(j.Status.StartTime.Time))
}
