package undecodable_test

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/validation"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/undecodable"
)

var errCause = errors.New("it does not fit")

func TestPlaceholder(t *testing.T) {
	pods := kind.Pod.Kind()
	status := func(obj any) *corev1.PodStatus { return &obj.(*corev1.Pod).Status }
	policy := undecodable.PolicyOf(undecodable.AllowWithStatus(t.Context(), pods, status))
	data := []byte(`{"metadata":{"namespace":"a","name":"b"},"spec":{"nodeName":"n"},"status":{"startTime":"never","phase":"Running"}}`)
	obj, err := policy.FromJSON(pods, data, errCause)
	require.NoError(t, err)
	require.EqualError(t, undecodable.Reason(pods, pods.Copy(obj)), "decode pods a/b: it does not fit")
	require.Zero(t, obj.(*corev1.Pod).Spec)
	require.Equal(t, corev1.PodRunning, status(obj).Phase)
	require.NotEmpty(t, validation.ValidateAnnotations(obj.GetAnnotations(), nil), "no stored object can pass for a placeholder")

	message, err := obj.(*corev1.Pod).Marshal()
	require.NoError(t, err)
	obj, err = policy.FromProtobuf(pods, message, errCause)
	require.NoError(t, err)
	require.Equal(t, "b", obj.GetName())

	_, err = policy.FromJSON(kind.Secret.Kind(), data, errCause)
	require.True(t, undecodable.Failed(err), "the policy is for another kind")
	_, err = policy.FromJSON(pods, data, kind.ErrWrongKind)
	require.ErrorIs(t, err, kind.ErrWrongKind)
	_, err = policy.FromJSON(pods, []byte(`{"metadata":1}`), errCause)
	require.ErrorIs(t, err, errCause)
}
