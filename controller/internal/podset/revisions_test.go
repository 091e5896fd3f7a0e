package podset_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/controller/internal/podset"
)

// Earlier releases stored any JSON as the data of a revision.
func TestRevisionTemplateRejectsCostlyData(t *testing.T) {
	decode := func(spec string) (*corev1.PodTemplateSpec, error) {
		var c appsv1.ControllerRevision
		c.Data.Raw = []byte(`{"spec":{"template":{"spec":{` + spec + `}}}}`)
		return podset.RevisionTemplate(&c)
	}
	for _, quantity := range []string{"1e-10000", "1E+0010000", strings.Repeat("9", 300), "0." + strings.Repeat("1", 300), "1e-999999999"} {
		_, err := decode(`"overhead":{"cpu":"` + quantity + `"}`)
		require.ErrorContains(t, err, "a quantity is out of range", quantity)
		_, err = decode(`"overhead":{"cpu":` + quantity + `}`)
		require.ErrorContains(t, err, "a quantity is out of range", quantity)

		template, err := decode(`"overhead":{"cpu":"1e1000"},"hostname":"\u00e912345` + quantity + `"`)
		require.NoError(t, err, "a string may look like a quantity")
		require.Equal(t, "é12345"+quantity, template.Spec.Hostname)
	}

	list := strings.Repeat("null,", 250_001) + "null"
	_, err := decode(`"containers":[` + list + `]`)
	require.ErrorContains(t, err, "at most 250000 are accepted")
	_, err = decode(`"hostname":"\"` + list + `"`)
	require.NoError(t, err)
}
