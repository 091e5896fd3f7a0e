package images

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/image/imageref"
	"github.com/keelson-dev/keelson/internal/image/pullsecret"
)

// minTokenLength is the length from which a username is redacted, since some registries take a token in its place. Redacting a shorter one
// would garble the words that contain it.
const minTokenLength = 8

// credentialsFor returns the credentials to try, in order. Without a Secret, that is a single empty one.
func credentialsFor(secret *corev1.Secret, image string) ([]pullsecret.Credential, error) {
	if secret == nil {
		return []pullsecret.Credential{{}}, nil
	}
	all, err := pullsecret.Parse(secret)
	if err != nil {
		return nil, fmt.Errorf("pull Secret %q: %w", secret.Name, err)
	}
	matching := pullsecret.Match(all, image)
	if len(matching) == 0 && !isID(image) { // an ID names no registry, and is never pulled
		registry, _, _ := strings.Cut(imageref.Repository(image), "/")
		return nil, fmt.Errorf("pull Secret %q has no entry for image %q: want one for the registry %s", secret.Name, image, registry)
	}
	return matching, nil
}

// fingerprint is equal for equal sets of credentials.
func fingerprint(credentials []pullsecret.Credential) string {
	var hashes []string
	for _, c := range credentials {
		if c.Secret != nil {
			hashes = append(hashes, c.Secret.Hash)
		}
	}
	slices.Sort(hashes)
	return strings.Join(hashes, ",")
}

// redact removes credentials from a runtime's message, which may quote the registry's response.
func redact(message string, auth *runtimeapi.AuthConfig, image string) string {
	if auth == nil {
		return message
	}
	secrets := []string{base64.RawStdEncoding.EncodeToString([]byte(auth.Username + ":" + auth.Password)), auth.Password}
	if len(auth.Username) >= minTokenLength && !strings.Contains(image, auth.Username) {
		secrets = append(secrets, auth.Username)
	}
	slices.SortFunc(secrets, func(a, b string) int { return cmp.Compare(len(b), len(a)) }) // one may contain another
	var pairs []string
	for _, secret := range secrets {
		if secret != "" {
			pairs = append(pairs, secret, "***")
		}
	}
	return strings.NewReplacer(pairs...).Replace(message)
}
