package kubelet

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/kubelet/volume"
)

const tooMuch = "the values add up to more than"

func TestEnvironmentIsBounded(t *testing.T) {
	large := strings.Repeat("x", 1<<20)
	objects := shelf{
		configMaps: map[string]map[string]string{"": {"a": large}},
		secrets:    map[string]map[string][]byte{"": {"a": []byte(large)}},
	}
	render := func(c corev1.Container) error {
		_, err := (&envInput{pod: &corev1.Pod{}, container: &c, objects: objects}).render()
		return err
	}
	doubling := []corev1.EnvVar{{Name: "V0", Value: "x"}}
	for i := range 22 {
		doubling = append(doubling, corev1.EnvVar{Name: fmt.Sprint("V", i+1), Value: fmt.Sprintf("$(V%d)$(V%[1]d)", i)})
	}
	require.NoError(t, render(corev1.Container{Env: doubling[:22]}))
	require.ErrorContains(t, render(corev1.Container{Env: doubling}), "environment variable V22: "+tooMuch)

	key := []corev1.EnvVar{{Name: "A", ValueFrom: &corev1.EnvVarSource{SecretKeyRef: &corev1.SecretKeySelector{Key: "a"}}}}
	require.NoError(t, render(corev1.Container{Env: slices.Repeat(key, 6)}))
	require.ErrorContains(t, render(corev1.Container{Env: slices.Repeat(key, 7)}), tooMuch)

	whole := []corev1.EnvFromSource{{ConfigMapRef: &corev1.ConfigMapEnvSource{}}}
	require.NoError(t, render(corev1.Container{EnvFrom: slices.Repeat(whole, 5)}))
	require.ErrorContains(t, render(corev1.Container{EnvFrom: slices.Repeat(whole, 6)}), tooMuch)
}

func TestExpansionsAreBounded(t *testing.T) {
	spec := &corev1.Container{Env: []corev1.EnvVar{{Name: "A", Value: strings.Repeat("x", 1<<20)}}}
	_, err := probeCommand([]string{"$(A)$(A)$(A)", "$(A)$(A)$(A)"}, spec)
	require.NoError(t, err)
	_, err = probeCommand([]string{"$(A)$(A)$(A)", "$(A)$(A)$(A)x"}, spec)
	require.ErrorContains(t, err, tooMuch)

	half := func(string) (string, bool) { return strings.Repeat("x", 2048), true }
	_, err = subPathOf(&corev1.VolumeMount{SubPathExpr: "$(A)/$(A)"}, half)
	require.ErrorContains(t, err, tooMuch)
}

func TestPullSecretsAreBounded(t *testing.T) {
	pod := &corev1.Pod{}
	for _, name := range []string{"a", "a", "a", "b", "c"} {
		pod.Spec.ImagePullSecrets = append(pod.Spec.ImagePullSecrets, corev1.LocalObjectReference{Name: name})
	}
	var users []string
	for _, c := range new(Kubelet).credentials(pod, largePullSecrets{}, "example.com/app") {
		users = append(users, c.Auth.Username)
	}
	require.Equal(t, []string{"a", "b"}, users)
}

// largePullSecrets has a pull secret of almost 1 MiB for each name, which is also its user.
type largePullSecrets struct{ shelf }

func (largePullSecrets) Secret(name string) (*corev1.Secret, error) {
	config := fmt.Sprintf(`{"example.com":{"username":%q}}`, name) + strings.Repeat(" ", 1_000_000)
	return &corev1.Secret{Type: corev1.SecretTypeDockercfg, Data: map[string][]byte{corev1.DockerConfigKey: []byte(config)}}, nil
}

func TestVolumeIsBounded(t *testing.T) {
	objects := shelf{configMaps: map[string]map[string]string{"": {"large": strings.Repeat("x", 1<<20), "small": "x"}}}
	project := func(key string, sources int) error {
		source := corev1.VolumeProjection{ConfigMap: &corev1.ConfigMapProjection{Items: []corev1.KeyToPath{{Key: key, Path: "a"}}}}
		p := payload{objects: objects, files: volume.Files{}, size: allowance{limit: maxVolumeBytes}}
		return p.projected(&corev1.ProjectedVolumeSource{Sources: slices.Repeat([]corev1.VolumeProjection{source}, sources)})
	}
	require.NoError(t, project("small", 1000))
	require.NoError(t, project("large", 63))
	require.ErrorContains(t, project("large", 64), "source 64: "+tooMuch)
}
