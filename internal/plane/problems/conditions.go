package problems

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
)

// condition has the fields that the condition types of all kinds share.
type condition struct {
	Type, Status, Reason, Message string
	ObservedGeneration            int64 // 0 if it has none
}

// ReasonReconcileFailed is the reason that controller.Definition.WithReadyCondition sets after an error. An owner also inherits it from its
// dependents.
const ReasonReconcileFailed = "ReconcileFailed"

// restingReasons are the reasons for which an object is legitimately not ready.
var restingReasons = strings.Fields(`Asleep Sleeping Suspended Stopped ScaledToZero Queued Pending Waiting Progressing Running
	Complete Completed Succeeded Finished Canceled Cancelled`)

// judgeConditions follows the Kubernetes API conventions and kstatus. An object that has ended has a result, and no problem.
func judgeConditions(object adminapi.ProblemObject, conditions []condition) []finding {
	var latest int64
	for _, c := range conditions {
		latest = max(latest, c.ObservedGeneration)
	}
	conditions = slices.DeleteFunc(slices.Clone(conditions), func(c condition) bool { return c.isRolledOut() || c.isLeftOver(latest) })

	isTrue := func(types ...string) int {
		return slices.IndexFunc(conditions, func(c condition) bool { return c.Status == "True" && slices.Contains(types, c.Type) })
	}
	if isTrue("Complete", "Completed", "Succeeded", "Failed", "Suspended") >= 0 {
		return nil
	}
	at := isTrue("Degraded", "Stalled", "ReplicaFailure")
	if at < 0 && isTrue("Reconciling", "Progressing") < 0 {
		at = slices.IndexFunc(conditions, condition.isUnwell)
	}
	if at < 0 {
		return nil
	}
	c := conditions[at]
	why := c.Type + "=" + c.Status
	for _, detail := range []string{c.Reason, c.Message} {
		if detail != "" {
			why += ": " + detail
		}
	}
	f := found(ObjectUnhealthy, object, why).after(settleTime)
	if c.Status == "Unknown" { // some controllers report that during a rollout; a problem that has begun continues
		f.patience = stallTime
	}
	f.redundant = c.Reason == ReasonReconcileFailed
	return []finding{f.listed("objects that are unhealthy", fmt.Sprintf("%s (%s)", describe(object), why))}
}

// isRolledOut reports whether c is the Progressing of a Deployment at rest, which stays true when the Deployment loses its pods.
func (c condition) isRolledOut() bool {
	return c.Type == "Progressing" && c.Reason == "NewReplicaSetAvailable"
}

// isLeftOver reports whether the controller has since reported on a later spec, without c.
func (c condition) isLeftOver(latest int64) bool {
	return c.ObservedGeneration != 0 && c.ObservedGeneration < latest
}

func (c condition) isUnwell() bool {
	if c.Status == "True" || isUnderWay(c.Reason) || slices.Contains(restingReasons, c.Reason) {
		return false
	}
	return slices.Contains([]string{"Ready", "Available", "Healthy", "Synced"}, c.Type) || c.Reason == "ProgressDeadlineExceeded"
}

// conditionsOf returns status.conditions of an object of any Go type.
func conditionsOf(obj kind.Instance) (all []condition) {
	if u, isDynamic := obj.(*unstructured.Unstructured); isDynamic {
		value, _, _ := unstructured.NestedFieldNoCopy(u.Object, "status", "conditions")
		items, _ := value.([]any)
		for _, item := range items {
			fields, _ := item.(map[string]any)
			text := func(name string) string {
				s, _ := fields[name].(string)
				return s
			}
			c := condition{Type: text("type"), Status: text("status"), Reason: text("reason"), Message: text("message")}
			c.ObservedGeneration, _ = fields["observedGeneration"].(int64)
			all = append(all, c)
		}
		return all
	}
	items := fieldOf(fieldOf(reflect.ValueOf(obj), "Status"), "Conditions")
	if items.Kind() != reflect.Slice {
		return nil
	}
	for i := range items.Len() {
		text := func(name string) string {
			if v := fieldOf(items.Index(i), name); v.Kind() == reflect.String {
				return v.String()
			}
			return ""
		}
		c := condition{Type: text("Type"), Status: text("Status"), Reason: text("Reason"), Message: text("Message")}
		if v := fieldOf(items.Index(i), "ObservedGeneration"); v.CanInt() {
			c.ObservedGeneration = v.Int()
		}
		all = append(all, c)
	}
	return all
}

// fieldOf returns the zero Value unless v is, or points to, a struct that has the field.
func fieldOf(v reflect.Value, name string) reflect.Value {
	if v = reflect.Indirect(v); v.Kind() != reflect.Struct {
		return reflect.Value{}
	}
	field, exists := v.Type().FieldByName(name)
	if !exists {
		return reflect.Value{}
	}
	value, _ := v.FieldByIndexErr(field.Index) // an embedded pointer may be nil
	return value
}

// MayHaveConditions reports whether a kind's objects can have status.conditions.
func MayHaveConditions(k *kind.Kind) bool {
	if k.IsDynamic() {
		return true
	}
	t := k.GoType()
	for _, name := range []string{"Status", "Conditions"} {
		if t.Kind() == reflect.Pointer {
			t = t.Elem()
		}
		if t.Kind() != reflect.Struct {
			return false
		}
		field, exists := t.FieldByName(name)
		if !exists {
			return false
		}
		t = field.Type
	}
	return true
}
