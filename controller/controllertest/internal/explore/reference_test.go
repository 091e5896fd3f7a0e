package explore

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDropperAgreesWithWithin(t *testing.T) {
	paths := []string{"", "spec", "specs", "spec.a", "spec.ab", "spec.a.b", "spec.a[x].b", "spec.a[x.y]", "spec.a*", "spec.*.b", "*"}
	for _, pattern := range paths {
		ref := newReference()
		ref.dropped[field{kind: "Pod", path: pattern}] = true
		drops := ref.dropper()
		for _, path := range paths {
			require.Equal(t, within(path, pattern), drops("Pod", path), "%q in %q", path, pattern)
			require.False(t, drops("Node", path))
		}
	}
}
