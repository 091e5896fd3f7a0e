package agents

import (
	"fmt"
	"time"

	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// A unit holds up drains and preemption for its grace period. Not even an administrator can cut that short for an Exclusive unit.
const (
	maxGrace          = 24 * time.Hour
	maxExclusiveGrace = time.Hour
)

// checkGrace rejects a grace period above the ceiling, unless the stored object was at least as far above it. before is zero for a new
// object.
func checkGrace(now, before agent.Policy) error {
	ceiling, whose := maxGrace, ""
	if now.OnLost == agent.Exclusive {
		ceiling, whose = maxExclusiveGrace, " for an Exclusive unit"
	}
	kept := now.GraceSeconds <= before.GraceSeconds && (now.OnLost != agent.Exclusive || before.OnLost == agent.Exclusive)
	if now.GracePeriod() <= ceiling || kept {
		return nil
	}
	return fmt.Errorf("its grace period is %d s, want at most %.0f s%s", now.GraceSeconds, ceiling.Seconds(), whose)
}

// checkUnitGrace is checkGrace for a user's write of a unit with a policy. old may be nil.
func (d *declared) checkUnitGrace(user *authn.User, policy agent.Policy, unit, old kind.Instance) error {
	var before agent.Needs
	if old != nil {
		before, _ = d.needs(old) // after a panic, the unit counts as new
	} else if d.createdBySet(user, unit) {
		return nil // a set that an earlier release stored keeps replacing its units
	}
	return checkGrace(policy, before.Policy)
}

// createdBySet reports whether the controller of a set is creating a unit.
func (d *declared) createdBySet(user *authn.User, unit kind.Instance) bool {
	return d.view.InSet(unit) && user.Name == authn.System("kube-controller-manager").Name && user.In(authn.GroupMasters)
}

// withTemplateGrace adds checkGrace to the validation of sets.
func (d *declared) withTemplateGrace(s kind.Strategy) kind.Strategy {
	validate := s.Validate
	s.Validate = func(set, old kind.Instance) field.ErrorList {
		if errs := validate(set, old); len(errs) > 0 {
			return errs
		}
		var before agent.Policy
		if old != nil {
			before = d.view.Sets.TemplateNeeds(old).Policy
		}
		if err := checkGrace(d.view.Sets.TemplateNeeds(set).Policy, before); err != nil {
			return field.ErrorList{field.Invalid(field.NewPath("spec", "template", "spec"), field.OmitValueType{}, err.Error())}
		}
		return nil
	}
	return s
}
