package kubelet

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/kubelet/internal/imageref"
	"github.com/keelson-dev/keelson/kubelet/internal/pullrecord"
)

// credential is an entry of a pull secret, or of a credential provider's response.
type credential struct {
	place string // host, which may have a port and globs, and the beginning of a path
	auth  *runtimeapi.AuthConfig

	secret *pullrecord.Secret // nil: the credential is the node's
}

// credentialsIn reads a pull secret of either type.
func credentialsIn(s *corev1.Secret) ([]credential, error) {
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
		return nil, fmt.Errorf("%s holds no such JSON", key) // the parser's words could be the password's
	}
	var out []credential
	for name, e := range all.Auths {
		if e.Auth != "" {
			text, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(strings.TrimSpace(e.Auth), "="))
			user, password, ok := strings.Cut(string(text), ":")
			if err != nil || !ok {
				return nil, fmt.Errorf("%s: the auth of %s is no base64 of USER:PASSWORD", key, name)
			}
			e.Username, e.Password = user, password
		}
		out = append(out, credential{
			placeOfRegistry(name), &runtimeapi.AuthConfig{Username: e.Username, Password: e.Password}, new(pullrecord.NewSecret(string(s.UID), e.Username, e.Password)),
		})
	}
	return out, nil
}

// placeOfRegistry is a secret's name of a registry without what says nothing: a scheme, and a version of the registry's API.
func placeOfRegistry(name string) string {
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

// credentialsFor gives the credentials for an image, those of a longer path first. Images of Docker Hub also go by the name that it has in
// secrets, if nothing else fits.
func credentialsFor(all []credential, image string) []credential {
	all = slices.Clone(all)
	slices.SortStableFunc(all, func(a, b credential) int { return cmp.Compare(b.place, a.place) })
	repository := imageref.Repository(image)
	pick := func(fits func(place string) bool) (out []credential) {
		for _, c := range all {
			if fits(c.place) {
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

// credentials are those of a pod's pull secrets for an image. A secret that can't be used is an event, and no reason not to try.
func (k *Kubelet) credentials(pod *corev1.Pod, objects lookup, image string) []credential {
	var all []credential
	for _, ref := range pod.Spec.ImagePullSecrets {
		s, err := objects.Secret(ref.Name)
		var some []credential
		if err == nil {
			some, err = credentialsIn(s)
		}
		if err != nil {
			k.event(pod, corev1.EventTypeWarning, "FailedToRetrieveImagePullSecret", "Pull secret %s is not used: %v", ref.Name, err)
		}
		all = append(all, some...)
	}
	return credentialsFor(all, image)
}

// nodeCredentials returns the credential providers' credentials for an image. A provider that fails causes an event, and the pull goes on without it.
func (k *Kubelet) nodeCredentials(ctx context.Context, pod *corev1.Pod, image string) []credential {
	provided, err := k.puller.providers.Credentials(ctx, imageref.Repository(image))
	if err != nil && ctx.Err() == nil {
		k.event(pod, corev1.EventTypeWarning, "FailedToRetrieveImageCredentials", "%v", err)
	}
	var all []credential
	for _, c := range provided {
		all = append(all, credential{place: placeOfRegistry(c.Pattern), auth: &runtimeapi.AuthConfig{Username: c.Username, Password: c.Password}})
	}
	return credentialsFor(all, image)
}
