package kind_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

func TestRereadOfManagedFieldsEqualsARoundTrip(t *testing.T) {
	notes := kind.Must(kind.Define[struct{}, struct{}]("example.com/v1", "Note"))
	k, at := notes.Kind(), new(metav1.NewTime(time.Unix(1_700_000_000, 5).UTC()))
	for name, entry := range map[string]metav1.ManagedFieldsEntry{
		"usual":         {Manager: "a", Time: at, FieldsV1: metav1.NewFieldsV1(`{"f:spec":{}}`)},
		"spaces":        {Manager: "a", Time: at, FieldsV1: metav1.NewFieldsV1(`{ "f:spec": {} }`)},
		"escaped":       {Manager: "a", Time: at, FieldsV1: metav1.NewFieldsV1(`{"f:<":{}}`)},
		"invalid UTF-8": {Manager: "\xff", Time: at, FieldsV1: metav1.NewFieldsV1(`{}`)},
		"null":          {Manager: "a", Time: at, FieldsV1: metav1.NewFieldsV1(`null`)},
		"zero time":     {Manager: "a", Time: &metav1.Time{}, FieldsV1: metav1.NewFieldsV1(`{}`)},
		"empty":         {},
	} {
		obj := notes.New()
		obj.ManagedFields = []metav1.ManagedFieldsEntry{entry}
		data, err := k.EncodeJSON(obj)
		require.NoError(t, err, name)
		want, err := k.DecodeJSON(data, false)
		require.NoError(t, err, name)
		got, err := k.Reread(obj)
		require.NoError(t, err, name)
		require.Equal(t, want, got, name)
	}
}
