package kind

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// EmbeddedJob is exported so that a pointer to it can be embedded.
type EmbeddedJob struct{ Object[[]string, struct{}] }

func TestCopyOfAPartThatEmbedsAPointerToAnObject(t *testing.T) {
	type template struct {
		*EmbeddedJob `json:"job,omitempty"`
	}
	obj := &Object[[]template, struct{}]{Spec: []template{{}, {&EmbeddedJob{}}}}
	obj.Spec[1].Spec = []string{"a"}
	got := obj.DeepCopyObject().(*Object[[]template, struct{}])
	require.Equal(t, obj, got)
	obj.Spec[1].Spec[0] = "b"
	require.Equal(t, []string{"a"}, got.Spec[1].Spec)
}
