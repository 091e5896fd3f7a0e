package kubelet

import (
	"context"
	"errors"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// imageUser is the user that an image runs as: a name, or a UID if the image specifies one. An image that specifies no user runs as root.
type imageUser struct {
	uid  int64
	name string
}

// userOf asks the runtime for the user of a container's image, if the container's spec does not determine it.
func (k *Kubelet) userOf(ctx context.Context, pod *corev1.Pod, spec *corev1.Container) (imageUser, error) {
	sc := securityOf(pod, spec)
	if sc.RunAsUser != nil || (sc.RunAsGroup == nil && !optional(sc.RunAsNonRoot)) {
		return imageUser{}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, k.config.queryTimeout())
	defer cancel()
	resp, err := k.runtime.ImageStatus(ctx, &runtimeapi.ImageSpec{Image: spec.Image, UserSpecifiedImage: spec.Image}, false)
	if err != nil {
		return imageUser{}, fmt.Errorf("image %q: %w", spec.Image, err)
	}
	if uid := resp.GetImage().GetUid(); uid != nil {
		return imageUser{uid: uid.Value}, nil
	}
	return imageUser{name: resp.GetImage().GetUsername()}, nil
}

// checkUser rejects a container that would run as root although runAsNonRoot forbids it.
func checkUser(sc *corev1.SecurityContext, image imageUser) error {
	switch {
	case !optional(sc.RunAsNonRoot):
		return nil
	case sc.RunAsUser != nil && *sc.RunAsUser == 0:
		return errors.New("container's runAsUser breaks non-root policy")
	case sc.RunAsUser != nil:
		return nil
	case image.name != "":
		return fmt.Errorf("container has runAsNonRoot and image has non-numeric user (%s), cannot verify user is non-root", image.name)
	case image.uid == 0:
		return errors.New("container has runAsNonRoot and image will run as root: set runAsUser")
	}
	return nil
}
