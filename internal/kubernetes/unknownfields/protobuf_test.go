package unknownfields

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/kubernetes/protoenvelope"
)

func wire(number protowire.Number, content ...[]byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, number, protowire.BytesType), slices.Concat(content...))
}

func TestLostInProtobuf(t *testing.T) {
	complete, err := (&corev1.Pod{Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "a"}}}}).Marshal()
	require.NoError(t, err)
	container := wire(2, wire(1, []byte("a")))
	isFalse := protowire.AppendVarint(protowire.AppendTag(nil, 99, protowire.VarintType), 0)
	for name, tc := range map[string]struct {
		message []byte
		lost    bool
	}{
		"the same release":       {message: complete},
		"an earlier release":     {message: wire(2, container, container)},
		"a field at the top":     {message: slices.Concat(complete, wire(99)), lost: true},
		"a field between others": {message: wire(1, wire(16, []byte("x")), wire(17)), lost: true},
		"false in a list item":   {message: wire(2, container, wire(2, wire(1, []byte("b")), isFalse)), lost: true},
	} {
		data, err := protoenvelope.Wrap("v1", "Pod", tc.message)
		require.NoError(t, err)
		obj, err := kind.Pod.Kind().Decode(data)
		require.NoError(t, err)
		var original Original
		original.Record(data, obj)
		require.True(t, original.Protobuf())
		lost, err := original.LostInProtobuf(kind.Pod.Kind())
		require.NoError(t, err)
		require.Equal(t, tc.lost, lost, name)
	}
}
