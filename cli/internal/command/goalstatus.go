package command

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// interpreter reads the status of an object for a check, and may add derived values to it. It returns why the status must not pass the
// check regardless of its content, and why it will not change. Either may be empty.
type interpreter func(obj *object, c check) (outdated, final string)

// interpreterOf returns nil unless a kind is one of units, sets or agents, or is the application's and has conditions.
func (p *Program) interpreterOf(k *kind.Kind) interpreter {
	if slices.ContainsFunc(p.setKinds(), k.Is) {
		return interpretSet
	}
	for _, units := range p.unitKinds("") {
		if units.Is(k) {
			return unitInterpreter{ownConditions: hasConditions(units)}.interpret
		}
	}
	for _, agents := range p.agentKinds() {
		if agents.Is(k) && !hasConditions(agents) {
			return interpretAgent
		}
	}
	for _, own := range p.ownKinds() {
		if own != nil && own.Is(k) && hasConditions(own) {
			return interpretStalled
		}
	}
	return nil
}

// hasConditions reports whether the application maintains conditions of a kind. A derived one would pass before its own is written.
func hasConditions(k *kind.Kind) bool {
	status, ok := k.GoType().Elem().FieldByName("Status")
	return ok && status.Type.Kind() == reflect.Struct && hasJSONField(status.Type, "conditions")
}

func hasJSONField(t reflect.Type, want string) bool {
	return slices.ContainsFunc(reflect.VisibleFields(t), func(f reflect.StructField) bool {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		return name == want
	})
}

// setConditions gives an object conditions that are not stored, and so cost no write.
func setConditions(obj *object, holds map[string]bool) {
	var conditions []any
	for _, name := range slices.Sorted(maps.Keys(holds)) {
		status := metav1.ConditionFalse
		if holds[name] {
			status = metav1.ConditionTrue
		}
		conditions = append(conditions, map[string]any{"type": name, "status": string(status), "observedGeneration": obj.GetGeneration()})
	}
	_ = unstructured.SetNestedSlice(obj.Object, conditions, "status", "conditions") // the check then reports that there are none
}

func interpretAgent(obj *object, _ check) (outdated, final string) {
	setConditions(obj, map[string]bool{agentapi.Ready: agent.Ready(obj)})
	return "", ""
}

// interpretStalled gives up on an object whose controller has given up, by the convention of kstatus.
func interpretStalled(obj *object, c check) (outdated, final string) {
	var status struct {
		Conditions []metav1.Condition `json:"conditions"`
	}
	if data, err := json.Marshal(obj.Object["status"]); err != nil || json.Unmarshal(data, &status) != nil {
		return "", "" // its conditions have another form
	}
	stalled := meta.FindStatusCondition(status.Conditions, agentapi.Stalled)
	current := stalled != nil && stalled.Status == metav1.ConditionTrue && stalled.ObservedGeneration == obj.GetGeneration()
	if current && c.wantsService() {
		return "", "it has stalled: " + stalled.Message
	}
	return "", ""
}

// readiness matches the conditions and fields of units and sets that tell whether they serve.
var readiness = regexp.MustCompile(`(?i)\b(ready|available)(Replicas|At)?\b`)

// wantsService reports whether a check passes for an object that serves.
func (c check) wantsService() bool {
	return readiness.MatchString(c.condition+c.path) && !strings.EqualFold(c.want, "false") && c.want != "0"
}

type unitInterpreter struct{ ownConditions bool }

func (i unitInterpreter) interpret(obj *object, c check) (outdated, final string) {
	s := &agent.UnitStatus{}
	if data, err := json.Marshal(obj.Object["status"]); err != nil || json.Unmarshal(data, s) != nil {
		return "", "" // this version of the kind has another form
	}
	if !s.Available() {
		unstructured.RemoveNestedField(obj.Object, "status", "ready") // an eviction can leave it set
	}
	holds := map[string]bool{
		agentapi.Ready: s.Available(), agentapi.Complete: s.Phase == agent.Succeeded, string(agent.Succeeded): s.Phase == agent.Succeeded,
		agentapi.Failed: s.Phase == agent.Failed, agentapi.Canceled: s.Phase == agent.Canceled, "Ended": s.Ended(),
	}
	asked := func(name string) bool { return strings.EqualFold(name, c.condition) }
	if !i.ownConditions {
		setConditions(obj, holds)
		if c.condition != "" && !slices.ContainsFunc(slices.Collect(maps.Keys(holds)), asked) {
			return "", "a unit never gets that condition"
		}
	}
	// The control plane knows these without the agent, and regardless of the spec.
	known := strings.Contains(c.path, "agentLost") || (!i.ownConditions && (asked("Ended") || asked(agentapi.Ready)) && !c.wantsService())
	switch generation := unitstatus.RunGeneration(s); {
	case obj.GetDeletionTimestamp() != nil && c.wantsService():
		return "it will not be ready again", "it is being deleted"
	case known:
	case s.AgentLost:
		outdated = "its agent " + s.Agent + " is lost"
	case unitstatus.CauseOf(s) != "" || s.Phase == agent.Canceled: // the control plane has stopped it, possibly for the new spec
	case generation != 0 && generation < obj.GetGeneration():
		outdated = fmt.Sprintf("its run has the spec of generation %d, not %d", generation, obj.GetGeneration())
		if s.Ended() {
			outdated += ": create it again to run the current one" + unitstatus.DeletionCost(obj, s)
		}
	case unitstatus.AwaitsRestart(obj, s):
		outdated = "it has yet to restart"
	}
	if s.Ended() && (outdated != "" || !i.applicationWrites(c)) {
		final = "it has ended as " + strings.TrimSuffix(fmt.Sprint(s.Phase, ": ", s.Message), ": ")
	}
	return outdated, final
}

// firstStatusField captures the field of the status with which a path begins.
var firstStatusField = regexp.MustCompile(`^\W*(?:status\W+)?(\w+)`)

// applicationWrites reports whether a check may be about the application's part of the status, which can change after the unit's end.
func (i unitInterpreter) applicationWrites(c check) bool {
	field := firstStatusField.FindStringSubmatch(c.path)
	if c.condition != "" || (field != nil && field[1] == "conditions") {
		return i.ownConditions
	}
	return field == nil || !hasJSONField(reflect.TypeFor[agent.UnitStatus](), field[1])
}

func interpretSet(obj *object, c check) (outdated, final string) {
	set, err := asAnySet(obj)
	if err != nil {
		return "", "" // this version of the kind has another form
	}
	s := &set.Status
	ends := strings.EqualFold(c.condition, agentapi.Complete) || strings.EqualFold(c.condition, agentapi.Failed)
	switch stalled := meta.FindStatusCondition(s.Conditions, agentapi.Stalled); {
	case set.DeletionTimestamp != nil && c.wantsService():
		return "it will not be ready again", "it is being deleted"
	case ends && set.Spec.Completions == nil:
		return "", "only a set with completions ends"
	case s.ObservedGeneration < set.Generation:
		return "the controller has yet to read its spec", ""
	case arrayFailure(set) != nil:
		final = arrayFailure(set).Error()
	case meta.IsStatusConditionTrue(s.Conditions, agentapi.Complete):
		final = "the array is complete"
	case stalled != nil && stalled.Reason == agentapi.Worse:
		final = "the rollout was stopped at " + stalled.Message
	case stalled != nil && stalled.Reason == agentapi.DeadlineExceeded:
		final = "the rollout has exceeded its progress deadline at " + stalled.Message
	}
	// The counts and the condition Available include old units. Busy and offline ones may stay for long, and hold up no rollout.
	old := s.Replicas - s.UpdatedReplicas - s.OfflineReplicas - s.BusyReplicas
	rolling := s.Progress != nil || (old > 0 && whyNotReady(set) == agentapi.RollingOut)
	awaitsRollout := c.wantsService() && s.Revision > 1 && rolling
	if awaitsRollout && !meta.IsStatusConditionTrue(s.Conditions, agentapi.Updated) {
		outdated = fmt.Sprintf("revision %d has yet to be rolled out", s.Revision)
	}
	return outdated, final
}
