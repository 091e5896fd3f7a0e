package pullsecret

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/image/imageref"
	"github.com/keelson-dev/keelson/internal/image/pullrecord"
)

// Credential is an entry of a pull secret, or of a credential provider's response.
type Credential struct {
	Place string // a host, which may have a port and globs, and a path prefix
	Auth  *runtimeapi.AuthConfig

	Secret *pullrecord.Secret // nil if the credential is the node's
}

// Parse reads a pull secret of either type.
func Parse(s *corev1.Secret) ([]Credential, error) {
	type entries map[string]struct{ Username, Password, Auth string }
	var all struct{ Auths entries }
	var key string
	var err error
	switch s.Type {
	case corev1.SecretTypeDockerConfigJson:
		key = corev1.DockerConfigJsonKey
		err = json.Unmarshal(s.Data[key], &all)
	case corev1.SecretTypeDockercfg:
		key = corev1.DockerConfigKey
		err = json.Unmarshal(s.Data[key], &all.Auths)
	default:
		return nil, fmt.Errorf("its type is %q: want %s or %s", s.Type, corev1.SecretTypeDockerConfigJson, corev1.SecretTypeDockercfg)
	}
	if err != nil {
		return nil, fmt.Errorf("%s holds no such JSON", key) // the parser's error could quote the password
	}
	var out []Credential
	for name, e := range all.Auths {
		if e.Auth != "" {
			text, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(strings.TrimSpace(e.Auth), "="))
			user, password, ok := strings.Cut(string(text), ":")
			if err != nil || !ok {
				return nil, fmt.Errorf("%s: the auth of %s is no base64 of USER:PASSWORD", key, name)
			}
			e.Username, e.Password = user, password
		}
		out = append(out, Credential{
			Place:  Place(name),
			Auth:   &runtimeapi.AuthConfig{Username: e.Username, Password: e.Password},
			Secret: new(pullrecord.NewSecret(string(s.UID), e.Username, e.Password)),
		})
	}
	return out, nil
}

// Place returns a secret's registry name without the insignificant parts: a scheme, and a version of the registry's API.
func Place(name string) string {
	_, rest, ok := strings.Cut(name, "://")
	if !ok {
		rest = name
	}
	host, dir, _ := strings.Cut(rest, "/")
	if version, below, ok := strings.Cut(dir, "/"); ok && (version == "v1" || version == "v2") {
		dir = below
	}
	return strings.TrimSuffix(host+"/"+dir, "/")
}

// Match returns the credentials for an image, those with a longer path first. If nothing else matches, images of Docker Hub also match the
// name that Docker Hub has in secrets.
func Match(all []Credential, image string) []Credential {
	all = slices.Clone(all)
	slices.SortStableFunc(all, func(a, b Credential) int { return cmp.Compare(b.Place, a.Place) })
	repository := imageref.Repository(image)
	pick := func(fits func(place string) bool) (out []Credential) {
		for _, c := range all {
			if fits(c.Place) {
				out = append(out, c)
			}
		}
		return out
	}
	out := pick(func(place string) bool { return imageref.Matches(place, repository) })
	if len(out) == 0 && strings.HasPrefix(repository, imageref.Hub+"/") {
		out = pick(func(place string) bool { return place == imageref.HubIndex })
	}
	return out
}
