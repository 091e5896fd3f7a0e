package pullsecret

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

func TestCredentials(t *testing.T) {
	for _, tc := range []struct {
		image string
		names []string // the registries in the secret; each is also its user name
		want  []string
	}{
		{"reg.example.org/app:1", []string{"reg.example.org", "other.example.org"}, []string{"reg.example.org"}},
		{"reg.example.org/app@sha256:12", []string{"https://reg.example.org/v2/", "http://reg.example.org"}, []string{"https://reg.example.org/v2/", "http://reg.example.org"}},
		{"reg.example.org:5000/app:1", []string{"reg.example.org", "reg.example.org:5000"}, []string{"reg.example.org:5000"}},
		{"reg.example.org/app", []string{"reg.example.org:5000"}, nil},
		{"reg.example.org/app", []string{"*.example.org", "*.org", "r*g.example.*"}, []string{"r*g.example.*", "*.example.org"}},
		{"reg.example.org/team/app", []string{"reg.example.org", "reg.example.org/team", "reg.example.org/other"}, []string{"reg.example.org/team", "reg.example.org"}},
		{"nginx", []string{"https://index.docker.io/v1/"}, []string{"https://index.docker.io/v1/"}},
		{"nginx:1", []string{"docker.io", "index.docker.io"}, []string{"docker.io"}},
		{"team/app", []string{"docker.io/team", "docker.io/library"}, []string{"docker.io/team"}},
		{"docker.io/nginx", []string{"docker.io/library"}, []string{"docker.io/library"}},
		{"index.docker.io/team/app", []string{"index.docker.io"}, []string{"index.docker.io"}},
		{"localhost/app", []string{"localhost", "index.docker.io"}, []string{"localhost"}},
		{"localhost:5000/app", []string{"localhost:5000"}, []string{"localhost:5000"}},
		{"quay.io/app", []string{"index.docker.io"}, nil},
	} {
		var all []Credential
		for _, name := range tc.names {
			config := []byte(`{"` + name + `": {"username": "` + name + `"}}`)
			one, err := Parse(&corev1.Secret{Type: corev1.SecretTypeDockercfg, Data: map[string][]byte{".dockercfg": config}})
			require.NoError(t, err)
			all = append(all, one...)
		}
		var got []string
		for _, c := range Match(all, tc.image) {
			got = append(got, c.Auth.Username)
		}
		require.Equal(t, tc.want, got, "%s %v", tc.image, tc.names)
	}
}

func TestPullSecrets(t *testing.T) {
	secret := func(kind corev1.SecretType, key, data string) *corev1.Secret {
		return &corev1.Secret{Type: kind, Data: map[string][]byte{key: []byte(data)}}
	}
	for _, auth := range []string{"dXNlcjpwYTpzcw==", "dXNlcjpwYTpzcw"} { // user:pa:ss
		config := `{"auths": {"a": {"auth": "` + auth + `", "username": "old"}}}`
		got, err := Parse(secret(corev1.SecretTypeDockerConfigJson, ".dockerconfigjson", config))
		require.NoError(t, err)
		require.Len(t, got, 1)
		require.Equal(t, []string{"a", "user", "pa:ss"}, []string{got[0].Place, got[0].Auth.Username, got[0].Auth.Password})
	}
	for want, s := range map[string]*corev1.Secret{
		`its type is "Opaque"`:             secret(corev1.SecretTypeOpaque, ".dockerconfigjson", `{}`),
		".dockerconfigjson holds no such":  secret(corev1.SecretTypeDockerConfigJson, ".dockerconfigjson", `hidden`),
		".dockercfg: the auth of a is no ": secret(corev1.SecretTypeDockercfg, ".dockercfg", `{"a": {"auth": "hidden"}}`),
	} {
		_, err := Parse(s)
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), "hidden")
	}
}
