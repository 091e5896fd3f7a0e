package apiserver

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/internal/objectmeta"
)

// When duplicate owner references were found.
const (
	beforeAdmission = false
	afterAdmission  = true
)

// owners drops duplicate owner references, with a warning.
func (c *call) owners(obj metav1.Object, when bool) {
	c.warnings = append(c.warnings, objectmeta.DropDuplicateOwners(obj, when)...)
}
