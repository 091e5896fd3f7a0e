package agents

import (
	"encoding/json"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// requiredInTemplate returns the Strategy.Required of a kind of sets: its own, and that of its units for the template.
func requiredInTemplate(sets, units *kind.Kind) func(map[string]any, string) field.ErrorList {
	if units.Required == nil {
		return sets.Required
	}
	return func(sent map[string]any, subresource string) (errs field.ErrorList) {
		if sets.Required != nil {
			errs = sets.Required(sent, subresource)
		}
		if subresource != "" || len(errs) > 0 {
			return errs
		}
		spec, _ := sent["spec"].(map[string]any)
		template, _ := spec["template"].(map[string]any)
		unit, _ := json.Marshal(map[string]any{"metadata": template["metadata"], "spec": template["spec"]}) // it came from JSON
		// A template cannot have the unit's other top-level fields.
		errs = slices.DeleteFunc(units.Lacking(unit, ""), func(e *field.Error) bool { return !strings.HasPrefix(e.Field, "spec.") })
		for _, e := range errs {
			e.Field = "spec.template." + e.Field
		}
		return errs
	}
}
