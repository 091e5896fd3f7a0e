package builtin

import (
	"fmt"
	"math"
	"time"

	flowcontrolv1 "k8s.io/api/flowcontrol/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Bounds and defaults of priority and fairness. Source: k8s.io/api, flowcontrol/v1; KEP 1040.
const (
	exempt    = "exempt" // the level and the schema of requests that never wait
	maxQueues = 10 * 1000 * 1000
	maxHand   = 60 // bits that it takes to choose the queues of a flow
)

func priorityLevels() behaviour[*flowcontrolv1.PriorityLevelConfiguration] {
	type level = flowcontrolv1.PriorityLevelConfiguration
	queuing := func(get func(*flowcontrolv1.QueuingConfiguration) int32) func(*level, time.Time) any {
		return func(l *level, _ time.Time) any {
			if l.Spec.Limited == nil || l.Spec.Limited.LimitResponse.Queuing == nil {
				return none
			}
			return get(l.Spec.Limited.LimitResponse.Queuing)
		}
	}
	return behaviour[*level]{
		defaults: defaultPriorityLevel,
		validate: func(l, _ *level) field.ErrorList { return validatePriorityLevel(l) },
		validateStatus: func(l, _ *level) field.ErrorList {
			return validateConditionTypes(l.Status.Conditions, func(c *flowcontrolv1.PriorityLevelConfigurationCondition) string { return string(c.Type) })
		},
		status: true,
		columns: []kind.Column{
			nameColumn(),
			text("Type", "Limited or exempt", func(l *level) string { return string(l.Spec.Type) }),
			column("NominalConcurrencyShares", "Its part of the server", func(l *level, _ time.Time) any {
				if l.Spec.Limited == nil {
					return none
				}
				return deref(l.Spec.Limited.NominalConcurrencyShares)
			}),
			column("Queues", "How many queues", queuing(func(q *flowcontrolv1.QueuingConfiguration) int32 { return q.Queues })),
			column("HandSize", "How many a flow may use", queuing(func(q *flowcontrolv1.QueuingConfiguration) int32 { return q.HandSize })),
			column("QueueLengthLimit", "How many requests wait in one", queuing(func(q *flowcontrolv1.QueuingConfiguration) int32 { return q.QueueLengthLimit })),
			ageColumn(),
		},
	}
}

func defaultPriorityLevel(l *flowcontrolv1.PriorityLevelConfiguration) {
	if e := l.Spec.Exempt; e != nil {
		setPtr(&e.NominalConcurrencyShares, 0)
		setPtr(&e.LendablePercent, 0)
	}
	if n := l.Spec.Limited; n != nil {
		setPtr(&n.NominalConcurrencyShares, 30)
		setPtr(&n.LendablePercent, 0)
		if q := n.LimitResponse.Queuing; q != nil {
			set(&q.HandSize, 8)
			set(&q.Queues, 64)
			set(&q.QueueLengthLimit, 50)
		}
	}
}

func validatePriorityLevel(l *flowcontrolv1.PriorityLevelConfiguration) field.ErrorList {
	at, s := field.NewPath("spec"), &l.Spec
	const limited = flowcontrolv1.PriorityLevelEnablementLimited
	var errs field.ErrorList
	const zeroShares = "flowcontrol.k8s.io/v1beta3-preserve-zero-concurrency-shares"
	if _, ok := l.Annotations[zeroShares]; ok {
		errs = append(errs, field.Forbidden(field.NewPath("metadata", "annotations"), fmt.Sprintf("annotation '%s' is forbidden", zeroShares)))
	}
	if (l.Name == exempt) != (s.Type == flowcontrolv1.PriorityLevelEnablementExempt) {
		errs = append(errs, field.Invalid(at.Child("type"), s.Type, "must be 'Exempt' if and only if `name` is 'exempt'"))
	}
	if s.Type != "" {
		errs = append(errs, supported(s.Type, at.Child("type"), flowcontrolv1.PriorityLevelEnablementExempt, limited)...)
	}
	if e := s.Exempt; e != nil && s.Type == flowcontrolv1.PriorityLevelEnablementExempt {
		errs = append(errs, shares(e.NominalConcurrencyShares, e.LendablePercent, at.Child("exempt"))...)
	}
	if s.Limited != nil && s.Type == limited {
		errs = append(errs, validateLimited(s.Limited, at.Child("limited"))...)
	}
	if s.Limited != nil {
		here, r := at.Child("limited", "limitResponse"), &s.Limited.LimitResponse
		errs = append(errs, onlyWhen(r.Queuing != nil, r.Type == flowcontrolv1.LimitResponseTypeQueue, here.Child("queuing"))...)
		errs = append(errs, needName(string(r.Type), here.Child("type"), anyName)...)
	}
	if s.Exempt != nil && s.Type != flowcontrolv1.PriorityLevelEnablementExempt {
		errs = append(errs, field.Forbidden(at.Child("exempt"), ""))
	}
	errs = append(errs, onlyWhen(s.Limited != nil, s.Type == limited, at.Child("limited"))...)
	return append(errs, needName(string(s.Type), at.Child("type"), anyName)...)
}

// onlyWhen checks that a field is there when its union has the mode that it belongs to, and only then.
func onlyWhen(is, wanted bool, at *field.Path) field.ErrorList {
	switch {
	case is && !wanted:
		return field.ErrorList{field.Forbidden(at, "")}
	case wanted && !is:
		return field.ErrorList{field.Required(at, "")}
	}
	return nil
}

func shares(nominal, lendable *int32, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	if deref(nominal) < 0 {
		errs = append(errs, field.Invalid(at.Child("nominalConcurrencyShares"), *nominal, "must be a non-negative integer"))
	}
	if n := deref(lendable); n < 0 || n > 100 {
		errs = append(errs, field.Invalid(at.Child("lendablePercent"), n, "must be between 0 and 100, inclusive"))
	}
	return errs
}

func validateLimited(l *flowcontrolv1.LimitedPriorityLevelConfiguration, at *field.Path) field.ErrorList {
	errs := shares(l.NominalConcurrencyShares, l.LendablePercent, at)
	if l.BorrowingLimitPercent != nil && *l.BorrowingLimitPercent < 0 {
		errs = append(errs, field.Invalid(at.Child("borrowingLimitPercent"), *l.BorrowingLimitPercent, "if specified, must be a non-negative integer"))
	}
	here, r := at.Child("limitResponse"), &l.LimitResponse
	queues := r.Type == flowcontrolv1.LimitResponseTypeQueue
	if r.Type != "" {
		errs = append(errs, supported(r.Type, here.Child("type"), flowcontrolv1.LimitResponseTypeQueue, flowcontrolv1.LimitResponseTypeReject)...)
	}
	if r.Queuing != nil && queues {
		errs = append(errs, validateQueuing(r.Queuing, here.Child("queuing"))...)
	}
	return errs
}

func validateQueuing(q *flowcontrolv1.QueuingConfiguration, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	if q.QueueLengthLimit <= 0 {
		errs = append(errs, field.Invalid(at.Child("queueLengthLimit"), q.QueueLengthLimit, "must be positive"))
	}
	switch {
	case q.Queues <= 0:
		errs = append(errs, field.Invalid(at.Child("queues"), q.Queues, "must be positive"))
	case q.Queues > maxQueues:
		errs = append(errs, field.Invalid(at.Child("queues"), q.Queues, fmt.Sprintf("must not be greater than %d", maxQueues)))
	}
	hand := at.Child("handSize")
	switch {
	case q.HandSize <= 0:
		errs = append(errs, field.Invalid(hand, q.HandSize, "must be positive"))
	case q.HandSize > q.Queues:
		errs = append(errs, field.Invalid(hand, q.HandSize, fmt.Sprintf("should not be greater than queues (%d)", q.Queues)))
	case math.Ceil(math.Log2(float64(q.Queues))*float64(q.HandSize)) > maxHand:
		errs = append(errs, field.Invalid(hand, q.HandSize, fmt.Sprintf("required entropy bits of deckSize %d and handSize %d should not be greater than %d", q.Queues, q.HandSize, maxHand)))
	}
	return errs
}
