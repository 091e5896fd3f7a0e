package builtin

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	nodev1 "k8s.io/api/node/v1"
	"k8s.io/apimachinery/pkg/api/validate/content"
	metav1validation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/internal/gonames"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

func runtimeClasses() behaviour[*nodev1.RuntimeClass] {
	return behaviour[*nodev1.RuntimeClass]{
		validate: validateRuntimeClass,
		warnings: func(c, _ *nodev1.RuntimeClass) []string {
			var out []string
			if c.Scheduling != nil {
				for key := range sorted(c.Scheduling.NodeSelector) {
					if msg := oldNodeLabel(key); msg != "" {
						out = append(out, "scheduling.nodeSelector: "+msg)
					}
				}
			}
			return out
		},
		columns: []kind.Column{
			nameColumn(),
			text("Handler", "How the runtime calls it", func(c *nodev1.RuntimeClass) string { return c.Handler }),
			ageColumn(),
		},
	}
}

func validateRuntimeClass(c, old *nodev1.RuntimeClass) field.ErrorList {
	var errs field.ErrorList
	if c.Overhead != nil {
		errs = append(errs, validateResources(&corev1.ResourceRequirements{Limits: c.Overhead.PodFixed}, containerResource, nil, field.NewPath("overhead"))...)
	}
	if s, at := c.Scheduling, field.NewPath("scheduling"); s != nil {
		errs = append(errs, metav1validation.ValidateLabels(s.NodeSelector, at.Child("nodeSelector"))...)
		errs = append(errs, validateTolerations(s.Tolerations, at.Child("tolerations"))...)
		twice := make(map[corev1.Toleration]bool, len(s.Tolerations))
		for i, t := range s.Tolerations {
			key := t
			if key.TolerationSeconds = nil; twice[key] {
				errs = append(errs, field.Duplicate(at.Child("tolerations").Index(i), gonames.Of(t)))
			}
			twice[key] = true
		}
	}
	at := field.NewPath("handler")
	if old != nil && old.Handler != c.Handler {
		return slices.Concat(errs, fixed(c.Handler, old.Handler, at), needName(c.Handler, at, dnsLabel))
	}
	return append(errs, needName(c.Handler, at, content.IsDNS1123Label)...)
}
