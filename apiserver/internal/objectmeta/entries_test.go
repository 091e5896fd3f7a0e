package objectmeta_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/keelson-dev/keelson/apiserver/internal/objectmeta"
)

func TestEntriesNoticeAReplacedList(t *testing.T) {
	for _, obj := range []metav1.Object{&metav1.ObjectMeta{}, &unstructured.Unstructured{}} {
		none := objectmeta.EntriesOf(obj)
		obj.SetManagedFields([]metav1.ManagedFieldsEntry{{Manager: "a"}})
		first := objectmeta.EntriesOf(obj)
		obj.SetLabels(map[string]string{"a": "b"})
		require.True(t, objectmeta.EntriesOf(obj).Same(first))
		require.False(t, first.Same(none))

		obj.SetManagedFields([]metav1.ManagedFieldsEntry{{Manager: "b"}})
		require.False(t, objectmeta.EntriesOf(obj).Same(first))
		require.Equal(t, []metav1.ManagedFieldsEntry{{Manager: "a"}}, first.Decode())
		require.Empty(t, none.Decode())
	}
}
