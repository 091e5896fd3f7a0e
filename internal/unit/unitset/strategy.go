package unitset

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	autoscalingv1 "k8s.io/api/autoscaling/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metavalidation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// maxReplicas is the ceiling of spec.replicas.
const maxReplicas = 100_000

// Strategy returns the strategy of the set kind. It includes the application's own Default, Prepare and Validate.
func (s *Sets) Strategy() kind.Strategy {
	own := s.cfg.Kind
	return kind.Strategy{
		Default: func(obj kind.Instance) {
			if own.Default != nil {
				own.Default(obj)
			}
			if *replicasOf(obj) == nil && spareOf(obj) == nil && !*fieldOf[bool](obj, "Spec", "PerAgent") {
				*replicasOf(obj) = new(int32(1))
			}
		},
		Prepare: func(obj, old kind.Instance) {
			if own.Prepare != nil {
				own.Prepare(obj, old)
			}
			if old == nil { // kstatus takes an object without this field to be up to date
				*fieldOf[int64](obj, "Status", "ObservedGeneration") = -1
			}
		},
		PrepareStatus: s.keepRecord,
		Validate: func(obj, old kind.Instance) field.ErrorList {
			if own.Validate == nil {
				return s.validate(obj, old)
			}
			return append(s.validate(obj, old), own.Validate(obj, old)...)
		},
		Scale: &kind.Scale{Get: scaleOf, Set: func(obj kind.Instance, replicas int32) { *replicasOf(obj) = &replicas }},
	}
}

func replicasOf(obj kind.Instance) **int32 { return fieldOf[*int32](obj, "Spec", "Replicas") }

// Replicas returns spec.replicas of a set, or its default.
func Replicas(obj kind.Instance) int { return int(*cmp.Or(*replicasOf(obj), new(int32(1)))) }

func countOf(obj kind.Instance, name string) int32 { return *fieldOf[int32](obj, "Status", name) }

func scaleOf(obj kind.Instance) (scale autoscalingv1.Scale) {
	scale.Spec.Replicas = desiredOf(obj)
	scale.Status = autoscalingv1.ScaleStatus{Replicas: countOf(obj, "Replicas"), Selector: agent.SetLabel + "=" + obj.GetName()}
	return scale
}

func desiredOf(obj kind.Instance) int32 {
	if replicas := *replicasOf(obj); replicas != nil {
		return *replicas
	}
	return countOf(obj, "DesiredReplicas")
}

// Columns returns the columns of a set, without its name and age.
func Columns() []kind.Column {
	count := func(heading, name string) kind.Column {
		return kind.Column{Name: heading, Type: "integer", Cell: func(obj kind.Instance, _ time.Time) any { return int64(countOf(obj, name)) }}
	}
	return []kind.Column{
		{Name: "Ready", Cell: func(obj kind.Instance, _ time.Time) any {
			if isArray(obj) {
				return fmt.Sprintf("%d/%d", countOf(obj, "ReadyReplicas"), countOf(obj, "DesiredReplicas"))
			}
			return fmt.Sprintf("%d/%d", countOf(obj, "ReadyReplicas"), desiredOf(obj))
		}},
		count("Up-to-date", "UpdatedReplicas"),
		count("Available", "AvailableReplicas"),
		count("Busy", "BusyReplicas"),
		{Name: "Rollout", Cell: func(obj kind.Instance, _ time.Time) any {
			conditions := *fieldOf[[]metav1.Condition](obj, "Status", "Conditions")
			c := meta.FindStatusCondition(conditions, agentapi.Progressing)
			if c == nil || c.ObservedGeneration != obj.GetGeneration() {
				return "Pending"
			}
			if isArray(obj) {
				return describeArray(obj, c.Reason)
			}
			if isWorse(conditions) {
				return agentapi.Worse
			}
			if n := countOf(obj, "SleepingReplicas"); n > 0 {
				return fmt.Sprintf("%s (%d asleep)", c.Reason, n)
			}
			return c.Reason
		}},
	}
}

func (s *Sets) validate(obj, old kind.Instance) field.ErrorList {
	path := field.NewPath("spec")
	now, err := decode(obj)
	if err != nil {
		return field.ErrorList{field.InternalError(path, err)}
	}
	errs := append(validateNumbers(now, path), s.validateOrdered(now, path)...)
	errs = append(errs, s.validateArray(now, old, path)...)
	errs = append(errs, s.validateWholeGang(now, path)...)
	errs = append(errs, validateSpare(now, path)...)
	errs = append(errs, s.validateReplicaData(obj, old)...)
	errs = append(errs, validateRuling(obj, old)...)
	errs = append(errs, validateMinAwake(now, path.Child("minAwake"))...)
	n := now.Spec.Replicas
	tooMany := n != nil && *n > maxReplicas
	if tooMany && (old == nil || *n > desiredOf(old)) { // a stored set may be larger
		errs = append(errs, field.Invalid(path.Child("replicas"), *n, fmt.Sprintf("must be at most %d", maxReplicas)))
	}
	if len(now.Name) > validation.LabelValueMaxLength { // it becomes the value of agent.SetLabel
		return append(errs, field.TooLong(field.NewPath("metadata", "name"), now.Name, validation.LabelValueMaxLength))
	}
	if old != nil {
		before, err := decode(old)
		errs = append(errs, apivalidation.ValidateImmutableField(now.Spec.PerAgent, before.Spec.PerAgent, path.Child("perAgent"))...)
		errs = append(errs, apivalidation.ValidateImmutableField(now.Spec.Ordered, before.Spec.Ordered, path.Child("ordered"))...)
		if err == nil && sameTemplate(&before.Spec.Template, &now.Spec.Template) { // a set stays editable after its rules have changed
			return errs
		}
		errs = append(errs, s.validateKeptData(now, before, path.Child("template", "spec"))...)
	}
	return append(errs, s.validateTemplate(now, path.Child("template"))...)
}

func validateNumbers(set *set, path *field.Path) (errs field.ErrorList) {
	spec := &set.Spec
	nonnegative := func(name string, n *int32) {
		if n != nil {
			errs = append(errs, apivalidation.ValidateNonnegativeField(int64(*n), path.Child(name))...)
		}
	}
	nonnegative("replicas", spec.Replicas)
	nonnegative("minReadySeconds", &spec.MinReadySeconds)
	nonnegative("revisionHistoryLimit", spec.RevisionHistoryLimit)
	if deadline := deadlineOf(set); deadline <= seconds(spec.MinReadySeconds) {
		errs = append(errs, field.Invalid(path.Child("progressDeadlineSeconds"), int64(deadline.Seconds()), "must be greater than minReadySeconds"))
	}
	if spec.PerAgent && spec.Replicas != nil {
		errs = append(errs, field.Forbidden(path.Child("replicas"), "a set with perAgent has one unit on each matching agent, and cannot be scaled"))
	}
	amount := func(name string, v *intstr.IntOrString) int {
		n, ok := parseAmount(v)
		if !ok {
			errs = append(errs, field.Invalid(path.Child(name), v.String(), amountAdvice(v)))
		}
		return n
	}
	amount("minAvailable", spec.MinAvailable)
	surge, unavailable := amount("maxSurge", spec.MaxSurge), amount("maxUnavailable", spec.MaxUnavailable)
	noSurge := surge == 0 || (surge == unset && spec.PerAgent)
	switch {
	case unavailable == 0 && noSurge:
		errs = append(errs, field.Invalid(path.Child("maxUnavailable"), 0, "may be 0 only if maxSurge is above 0"))
	case spec.PerAgent && surge > 0 && unavailable > 0:
		errs = append(errs, field.Invalid(path.Child("maxSurge"), spec.MaxSurge.String(), "with perAgent, must be 0 if maxUnavailable is above 0"))
	}
	return errs
}

// amountAdvice returns advice on how to correct an invalid count or percentage.
func amountAdvice(v *intstr.IntOrString) string {
	if n, err := strconv.ParseUint(v.StrVal, 10, 31); err == nil {
		return fmt.Sprintf(`a string must be a percentage, such as "%d%%": for a number of units, write %d without quotes`, min(n, 100), n)
	}
	return "must be a number that is not negative, or a percentage up to 100%"
}

const unset = -1

// parseAmount returns the number in a count or a percentage. It returns unset for nil and for invalid values.
func parseAmount(v *intstr.IntOrString) (n int, ok bool) {
	if v == nil {
		return unset, true
	}
	n, ok = int(v.IntVal), true
	if v.Type == intstr.String {
		digits, isPercentage := strings.CutSuffix(v.StrVal, "%")
		parsed, err := strconv.Atoi(digits)
		n, ok = parsed, isPercentage && err == nil && parsed <= 100
	}
	if !ok || n < 0 {
		return unset, false
	}
	return n, true
}

// validateTemplate applies the rules of the units' kind, so that a set is rejected instead of each of its units.
func (s *Sets) validateTemplate(set *set, path *field.Path) field.ErrorList {
	metadata, metadataPath := &set.Spec.Template.Metadata, path.Child("metadata")
	errs := metavalidation.ValidateLabels(metadata.Labels, metadataPath.Child("labels"))
	errs = append(errs, apivalidation.ValidateAnnotations(metadata.Annotations, metadataPath.Child("annotations"))...)
	own := []string{
		agent.SetLabel, agentapi.RevisionLabel, agentapi.AgentAnnotation, agentapi.FailuresAnnotation, agentapi.ReplacesAnnotation,
		agentapi.MemberAnnotation, agentapi.ClaimLabel, agentapi.ProofAnnotation, agentapi.PlannedAnnotation,
		agentapi.AsleepAnnotation, agentapi.AddedAnnotation, agentapi.AwakeAnnotation, agentapi.WorseAnnotation, agentapi.CrashesAnnotation,
	}
	for _, key := range own {
		_, isLabel := metadata.Labels[key]
		if _, isAnnotation := metadata.Annotations[key]; isLabel || isAnnotation {
			errs = append(errs, field.Forbidden(metadataPath, "the set itself sets "+key))
		}
	}
	if size := len(encode(&set.Spec.Template)); size > maxTemplateBytes {
		return append(errs, field.TooLong(path, "", maxTemplateBytes))
	}
	unit, err := s.sampleUnit(set)
	if err != nil {
		return append(errs, field.InternalError(path, err))
	}
	if s.cfg.Units.Validate != nil {
		for _, problem := range s.cfg.Units.Validate(unit, nil) {
			nested := *problem
			nested.Field = path.String() + "." + problem.Field
			errs = append(errs, &nested)
		}
	}
	if err := s.validateNeeds(unit); err != nil {
		errs = append(errs, field.Invalid(path.Child("spec"), field.OmitValueType{}, err.Error()))
	}
	return errs
}

func (s *Sets) validateNeeds(unit kind.Instance) error {
	switch needs, err := s.cfg.Needs(unit); {
	case err != nil:
		return err
	case needs.Canceled:
		return errors.New("its units would be canceled at once: scale the set to 0 instead")
	case s.cfg.CheckPorts != nil:
		return cmp.Or(s.cfg.ValidateNeeds(&needs), s.cfg.CheckPorts(unit))
	default:
		return s.cfg.ValidateNeeds(&needs)
	}
}
