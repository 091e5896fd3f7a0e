package kind_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

func TestLackingReportsFewFields(t *testing.T) {
	var k kind.Kind
	k.Required = func(map[string]any, string) field.ErrorList {
		return slices.Repeat(field.ErrorList{field.Required(field.NewPath("spec", "a"), "")}, 65)
	}
	require.Len(t, k.Lacking([]byte(`{"spec":{}}`), ""), 64)
}
