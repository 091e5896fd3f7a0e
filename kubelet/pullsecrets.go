package kubelet

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/image/imageref"
	"github.com/keelson-dev/keelson/internal/image/pullsecret"
)

// credentials returns the credentials for an image from a pod's pull secrets. An unusable secret causes an event, but does not prevent the
// pull.
func (k *Kubelet) credentials(pod *corev1.Pod, objects lookup, image string) []pullsecret.Credential {
	var all []pullsecret.Credential
	size, seen := allowance{limit: maxPullSecrets}, map[string]bool{}
	for _, ref := range pod.Spec.ImagePullSecrets {
		if seen[ref.Name] {
			continue
		}
		seen[ref.Name] = true
		s, err := objects.Secret(ref.Name)
		if err == nil {
			err = size.take(len(s.Data[corev1.DockerConfigJsonKey]) + len(s.Data[corev1.DockerConfigKey]))
		}
		var some []pullsecret.Credential
		if err == nil {
			some, err = pullsecret.Parse(s)
		}
		if err != nil {
			k.event(pod, corev1.EventTypeWarning, "FailedToRetrieveImagePullSecret", "Pull secret %s is not used: %v", ref.Name, err)
		}
		all = append(all, some...)
	}
	return pullsecret.Match(all, image)
}

// nodeCredentials returns the credential providers' credentials for an image. A provider that fails causes an event, and the pull continues
// without it.
func (k *Kubelet) nodeCredentials(ctx context.Context, pod *corev1.Pod, image string) []pullsecret.Credential {
	provided, err := k.puller.providers.Credentials(ctx, imageref.Repository(image))
	if err != nil && ctx.Err() == nil {
		k.event(pod, corev1.EventTypeWarning, "FailedToRetrieveImageCredentials", "%v", err)
	}
	var all []pullsecret.Credential
	for _, c := range provided {
		auth := &runtimeapi.AuthConfig{Username: c.Username, Password: c.Password}
		all = append(all, pullsecret.Credential{Place: pullsecret.Place(c.Pattern), Auth: auth})
	}
	return pullsecret.Match(all, image)
}
