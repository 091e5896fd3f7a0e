package protobuf_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/internal/protobuf"
)

// These have the tags of Kubernetes' types of the same names, and none of their generated methods.
type (
	containerPort struct {
		Name          string `protobuf:"bytes,1,opt,name=name"`
		HostPort      int32  `protobuf:"varint,2,opt,name=hostPort"`
		ContainerPort int32  `protobuf:"varint,3,opt,name=containerPort"`
		Protocol      string `protobuf:"bytes,4,opt,name=protocol,casttype=Protocol"`
		HostIP        string `protobuf:"bytes,5,opt,name=hostIP"`
	}
	podDNSConfig struct {
		Nameservers []string             `protobuf:"bytes,1,rep,name=nameservers"`
		Searches    []string             `protobuf:"bytes,2,rep,name=searches"`
		Options     []podDNSConfigOption `protobuf:"bytes,3,rep,name=options"`
	}
	podDNSConfigOption struct {
		Name  string  `protobuf:"bytes,1,opt,name=name"`
		Value *string `protobuf:"bytes,2,opt,name=value"`
	}
	labelSelector struct {
		MatchLabels map[string]string `protobuf:"bytes,1,rep,name=matchLabels"`
	}
)

type generated interface {
	Marshal() ([]byte, error)
	Unmarshal([]byte) error
}

// same round-trips a value, and compares the result with that of the generated code.
func same[T any](t *testing.T, ours *T, theirs, into generated) {
	t.Helper()
	codec := protobuf.New[T]()
	data, err := codec.Marshal(ours)
	require.NoError(t, err)
	require.NoError(t, into.Unmarshal(data))
	require.Equal(t, theirs, into)
	data, err = theirs.Marshal()
	require.NoError(t, err)
	back := new(T)
	require.NoError(t, codec.Unmarshal(data, back))
	require.Equal(t, ours, back)
	require.Error(t, codec.Unmarshal(data[:len(data)-1], back), "a message that is cut off")
}

func TestAsGeneratedCode(t *testing.T) {
	same(t, &containerPort{"web", 80, -1, "TCP", "::1"}, &corev1.ContainerPort{Name: "web", HostPort: 80, ContainerPort: -1, Protocol: "TCP", HostIP: "::1"}, &corev1.ContainerPort{})
	same(t, &podDNSConfig{[]string{"a", "b"}, nil, []podDNSConfigOption{{"x", new("1")}, {"y", nil}}},
		&corev1.PodDNSConfig{Nameservers: []string{"a", "b"}, Options: []corev1.PodDNSConfigOption{{Name: "x", Value: new("1")}, {Name: "y"}}}, &corev1.PodDNSConfig{})
	labels := map[string]string{"a": "b", "c": ""}
	same(t, &labelSelector{labels}, &metav1.LabelSelector{MatchLabels: labels}, &metav1.LabelSelector{})
}
