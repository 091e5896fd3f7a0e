package objectname

import (
	"strings"

	"k8s.io/apimachinery/pkg/util/validation"
)

// WithSuffix appends a suffix to an object's name, which it shortens as far as needed for the result to be a valid name.
func WithSuffix(name, suffix string) string {
	if limit := validation.DNS1123SubdomainMaxLength - len(suffix); len(name) > limit {
		name = strings.TrimRight(name[:limit], ".-")
	}
	return name + suffix
}
