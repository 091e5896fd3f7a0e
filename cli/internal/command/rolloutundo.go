package command

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

func (p *Program) rolloutUndoCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "undo", Short: "Roll a set back to an earlier template"}
	number := cmd.Flags().Int64("to-revision", 0, "the revision to roll back to; 0 means the previous one")
	return p.setCommand(withTimeout(cmd, requestTimeout), "--to-revision 3", func(ctx context.Context, s namedSet) error {
		set, err := s.get(ctx)
		if err != nil {
			return err
		}
		target, err := undoTarget(set, *number)
		if err != nil {
			return fmt.Errorf("%s: %w", s, err)
		}
		if *number == 0 && target.Result == agentapi.Worse {
			return fmt.Errorf(`%s: the previous revision, %d, was stopped as worse: choose one from "rollout history" with --to-revision`,
				s, target.Number)
		}
		if err := s.undo(ctx, set, target); err != nil {
			return err
		}

		stable := set.Status.StableRevision
		skipsStable := stable != 0 && stable != target.Number && stable != set.Status.Revision
		if *number == 0 && skipsStable {
			s.note("revision %d is the previous one; to return to the stable one instead, add --to-revision %d", target.Number, stable)
		}
		if target.Result == agentapi.Worse {
			s.note(`revision %d keeps its verdict that it is worse: its units start after "rollout continue"`, target.Number)
		}
		if owner := metav1.GetControllerOf(set); owner != nil {
			s.note("its owner %s %s may restore the template, so change that too", owner.Kind, owner.Name)
		}
		if set.Spec.Paused {
			s.note(`%s is paused: its units change after "rollout resume"`, s)
		}
		return s.done("%s has the template of revision %d", s, target.Number)
	})
}

// ownerPatience is how long an undo watches whether the set's controller restores the template. One that does reacts to the set's change.
const ownerPatience = 3 * time.Second

// undo gives a set the template of a revision. It fails if the set's controller takes that back.
func (s namedSet) undo(ctx context.Context, set *anySet, target *agent.Revision[json.RawMessage]) error {
	owner := metav1.GetControllerOf(set)
	mayBeRestored := owner != nil && !reflect.DeepEqual(target.Template, set.Spec.Template)
	if err := s.replace(ctx, set, "template", target.Template, recordTemplate(set, target.Template)...); err != nil || !mayBeRestored {
		return err
	}

	// The undo has been made, so neither a failed read nor the command's timeout is an error.
	watching, cancel := context.WithTimeout(ctx, ownerPatience)
	defer cancel()
	restored := poll(watching, func() (bool, error) {
		now, err := s.get(watching)
		return err == nil && reflect.DeepEqual(now.Spec.Template, set.Spec.Template), nil
	}) == nil
	if restored {
		return fmt.Errorf("%s was not rolled back: its owner %s has restored the template, so change that instead",
			s, printable(owner.Kind+" "+owner.Name))
	}
	return nil
}

// recordTemplate returns the operations of a JSON patch that put a template into the record of the last apply. Otherwise the next apply
// would keep the fields that only this template has, and roll out a mixture of two revisions. It returns none without a usable record.
func recordTemplate(set *anySet, template any) []map[string]any {
	before := set.Annotations[corev1.LastAppliedConfigAnnotation]
	record := &object{}
	if record.UnmarshalJSON([]byte(before)) != nil {
		return nil
	}
	spec, ok := record.Object["spec"].(map[string]any)
	if !ok {
		return nil
	}
	spec["template"] = template
	after, err := record.MarshalJSON()
	annotations := maps.Clone(set.Annotations)
	annotations[corev1.LastAppliedConfigAnnotation] = string(after)
	if err != nil || apivalidation.ValidateAnnotationsSize(annotations) != nil {
		return nil
	}
	path := "/metadata/annotations/" + strings.ReplaceAll(corev1.LastAppliedConfigAnnotation, "/", "~1")
	return []map[string]any{{"op": "test", "path": path, "value": before}, {"op": "replace", "path": path, "value": string(after)}}
}

// undoTarget returns a revision by its number, or for 0 the latest that differs from the spec, which the history may not have yet.
func undoTarget(set *anySet, number int64) (*agent.Revision[json.RawMessage], error) {
	var kept []int64
	for _, r := range slices.Backward(set.Status.History) {
		if r.Number == number || (number == 0 && !reflect.DeepEqual(r.Template, set.Spec.Template)) {
			return &r, nil
		}
		kept = slices.Insert(kept, 0, r.Number)
	}
	if number == 0 {
		return nil, errors.New("it has no earlier revision")
	}
	return nil, fmt.Errorf("it has no revision %d, only %v", number, kept)
}
