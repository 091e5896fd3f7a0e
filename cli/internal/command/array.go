package command

import (
	"fmt"

	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// arrayFailure returns an error for an array that has ended without being complete, and nil for any other set.
func arrayFailure(set *anySet) error {
	if c := meta.FindStatusCondition(set.Status.Conditions, agentapi.Failed); c != nil && set.Spec.Completions != nil {
		return fmt.Errorf("the array has ended as %s: %s", c.Reason, printable(c.Message))
	}
	return nil
}

// outcomeOf completes "the set is" for a set whose rollout waits for nothing.
func outcomeOf(set *anySet) string {
	if set.Spec.Completions != nil {
		return "complete"
	}
	return "rolled out"
}
