package objectmeta_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/keelson-dev/keelson/apiserver/internal/jsonvalue"
	"github.com/keelson-dev/keelson/apiserver/internal/objectmeta"
)

func TestAgreesWithApimachinery(t *testing.T) {
	const owner = `"apiVersion":"v1","kind":"Pod","name":"a","uid":"1"`
	for text, canonical := range map[string]bool{
		`"name":"a","generation":2,"labels":{"a":""},"finalizers":["x"],"creationTimestamp":"2020-01-02T03:04:05Z"`: true,
		`"ownerReferences":[{` + owner + `,"controller":false}]`:                                                    true,
		`"managedFields":[{"manager":"m","operation":"Apply","apiVersion":"v1","fieldsType":"FieldsV1","subresource":"status",` +
			`"time":"2020-01-02T03:04:05Z","fieldsV1":{"f:a":{"k:{\"b\":1}":{}}}},{"fieldsV1":{}}]`: true,
		`"managedFields":[{}]`:                                   true,
		`"managedFields":[]`:                                     false,
		`"managedFields":[{"manager":""}]`:                       false,
		`"managedFields":[{"time":"2020-01-02T03:04:05+01:00"}]`: false,
		`"ownerReferences":[{` + owner + `,"other":true}]`:       false,
		`"ownerReferences":[{"name":"a"}]`:                       false,
		`"name":""`:                                              false,
		`"generation":0`:                                         false,
		`"labels":{}`:                                            false,
		`"labels":{"a":null}`:                                    false,
		`"creationTimestamp":null`:                               false,
		`"creationTimestamp":"2020-01-02T03:04:05.5Z"`:           false,
		`"unknown":[]`:                                           false,
	} {
		meta := jsonvalue.DecodeObject([]byte("{" + text + "}"))
		var typed metav1.ObjectMeta
		require.NoError(t, runtime.DefaultUnstructuredConverter.FromUnstructured(meta, &typed), text)
		back, err := runtime.DefaultUnstructuredConverter.ToUnstructured(&typed)
		require.NoError(t, err)
		require.Equal(t, canonical, jsonvalue.Equal(meta, back), text)
		require.Equal(t, canonical, objectmeta.Canonical(meta), text)

		want := &unstructured.Unstructured{Object: map[string]any{"metadata": meta}}
		entries := want.GetManagedFields()
		require.Equal(t, entries, objectmeta.ManagedFields(want), text)
		got := want.DeepCopy()
		want.SetManagedFields(entries)
		objectmeta.SetManagedFields(got, entries)
		require.Equal(t, want, got, text)
	}
}
