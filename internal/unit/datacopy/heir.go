package datacopy

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// noHeir is the error for a unit that cannot get a directory, as opposed to that of a request.
type noHeir struct{ problem, advice string }

func (e noHeir) Error() string { return e.problem + e.advice }

// findHeir returns the new owner of a directory that is on an agent. An empty name means that of the earlier owner.
func (p Pool) findHeir(ctx context.Context, earlier agentapi.DataOwner, agentName, name string) (heir agentapi.DataOwner, _ error) {
	declared, err := p.declared(earlier.Resource)
	if err != nil {
		return heir, err
	}
	statusOf, err := agentapi.LocateStatus[agent.UnitStatus](declared.Kind.Kind().GoType())
	if err != nil {
		return heir, err
	}
	heir = agentapi.DataOwner{Resource: earlier.Resource, Namespace: earlier.Namespace, Name: cmp.Or(name, earlier.Name)}
	units := client.For(p.Client, declared.Kind)
	unit, err := units.Get(ctx, heir.Namespace, heir.Name)
	if client.IgnoreNotFound(err) != nil {
		return heir, err
	}
	usable := func(unit kind.Instance) bool { return unit.GetDeletionTimestamp() == nil && !statusOf(unit).Ended() }
	if err == nil && usable(unit) {
		return asHeir(declared, unit, statusOf(unit), agentName)
	}
	set, err := p.readSet(ctx, declared, heir.Namespace, agentapi.SetOfName(heir.Name))
	if err != nil {
		return heir, err
	}
	index, _ := strconv.ParseUint(strings.TrimPrefix(heir.Name, set.Name+"-"), 10, 31) // the name must match below
	switch {
	case set.DeletionTimestamp != nil:
	case set.Spec.Ordered && heir.Name == fmt.Sprint(set.Name, "-", index):
		heir.UID, heir.Member = set.UID, true
		return heir, nil
	case set.Spec.PerAgent && name == "":
		inSet := client.Labels(labels.SelectorFromSet(labels.Set{agent.SetLabel: set.Name}))
		page, err := units.List(ctx, client.InNamespace(heir.Namespace), inSet)
		for _, unit := range page.Items {
			if usable(unit) && metav1.IsControlledBy(unit, set) && unit.GetAnnotations()[agentapi.AgentAnnotation] == agentName {
				return asHeir(declared, unit, statusOf(unit), agentName)
			}
		}
		return heir, cmp.Or(err, fmt.Errorf("the set %s has no unit on %s", set.Name, agentName))
	}
	const advice = ": create it or its set first, or name another with --to"
	return heir, noHeir{problem: heir.Describe() + " does not exist or has ended", advice: advice}
}

// asHeir returns the owner of a unit's data, unless the unit could not use a directory on an agent, or would soon lose it.
func asHeir(declared agent.Units[kind.Instance], unit kind.Instance, s *agent.UnitStatus, agentName string) (agentapi.DataOwner, error) {
	needs, owner := needsOf(declared, unit), ownerOf(declared.Kind.Kind().String(), unit, s)
	inSet := declared.Sets != nil && unit.GetLabels()[agent.SetLabel] != ""
	site := unit.GetAnnotations()[agentapi.AgentAnnotation]
	isReplica := inSet && site == "" && agent.Index(unit) < 0
	isPinned := needs.Busy || unit.GetLabels()[agent.ClaimLabel] != "" || (s.Data() != nil && s.Data().Pinned)
	hasOwner := s.Data() != nil && (s.Data().Created || s.Data().Reason != "") // it has started, or waits for its data
	var problem string
	switch needed := cmp.Or(needs.Agent, site, agentName); {
	case !needs.Data.Keep:
		problem = "keeps no lasting data"
	case needed != agentName:
		problem = fmt.Sprintf("needs %s, but the data is on %s", needed, agentName)
	case isReplica && !isPinned:
		problem = "is idle, so its set may delete it with the data: claim it first"
	case inSet && site != "" && !hasOwner: // its binding chooses the owner
		problem = "has not started yet: try again when it has"
	default:
		return owner, nil
	}
	return agentapi.DataOwner{}, noHeir{problem: owner.Describe() + " " + problem}
}

func needsOf(declared agent.Units[kind.Instance], unit kind.Instance) (needs agent.Needs) {
	defer func() { _ = recover() }() // the scheduler reports a panic of Needs
	if declared.Needs != nil {
		needs = declared.Needs(unit)
	}
	return needs
}
