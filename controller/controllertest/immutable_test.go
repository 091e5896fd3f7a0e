package controllertest_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
)

func TestEmptyMapFromGoDoesNotChangeImmutableData(t *testing.T) {
	maps := client.For(controllertest.New(t).Client, kind.ConfigMap)
	c := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "a"}, Immutable: new(true), BinaryData: map[string][]byte{}}
	_, err := maps.Create(t.Context(), c)
	require.NoError(t, err)
	c.Labels = map[string]string{"a": "b"}
	_, err = maps.Update(t.Context(), c)
	require.NoError(t, err)
}
