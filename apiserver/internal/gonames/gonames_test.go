package gonames_test

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/apiserver/internal/gonames"
)

func ExampleOf() {
	one := intstr.FromInt32(1)
	data, err := json.Marshal(gonames.Of(policyv1.PodDisruptionBudgetSpec{MinAvailable: &one}))
	fmt.Println(string(data), err)
	// Output: {"MinAvailable":1,"Selector":null,"MaxUnavailable":null,"UnhealthyPodEvictionPolicy":null} <nil>
}

func TestForms(t *testing.T) {
	for want, v := range map[string]any{
		`null`:                      (*corev1.Pod)(nil),
		`[]`:                        []string{},
		`"AAE="`:                    []byte{0, 1},
		`{"a":1}`:                   map[string]int{"a": 1},
		`{"cpu":"1"}`:               corev1.ResourceList{"cpu": resource.MustParse("1")},
		`{"matchLabels":{"a":"b"}}`: &metav1.LabelSelector{MatchLabels: map[string]string{"a": "b"}},
		`{"name":"x","Spec":{"AccessModes":null,"Selector":null,"Resources":{"Limits":null,"Requests":null},"VolumeName":"","StorageClassName":null,"VolumeMode":null,"DataSource":null,"DataSourceRef":null,"VolumeAttributesClassName":null}}`: corev1.PersistentVolumeClaimTemplate{ObjectMeta: metav1.ObjectMeta{Name: "x"}},
	} {
		got, err := json.Marshal(gonames.Of(v))
		require.NoError(t, err)
		require.Equal(t, want, string(got))
	}
}

func TestDiff(t *testing.T) {
	require.Empty(t, gonames.Diff(corev1.Taint{Key: "a"}, corev1.Taint{Key: "a"}))
	require.Equal(t, "@@ -1,5 +1,5 @@\n {\n- \"Key\": \"a\",\n+ \"Key\": \"b\",\n  \"Value\": \"\",\n  \"Effect\": \"\",\n  \"TimeAdded\": null\n", gonames.Diff(corev1.Taint{Key: "a"}, corev1.Taint{Key: "b"}))
}
