package kubelet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/image/pullrecord"
	"github.com/keelson-dev/keelson/internal/image/pullsecret"
	"github.com/keelson-dev/keelson/internal/node/podstate"
	"github.com/keelson-dev/keelson/kubelet/internal/credentialprovider"
	"github.com/keelson-dev/keelson/kubelet/plugins"
)

const (
	pullRecordsDir       = "image-pulls" // below the kubelet's root
	defaultParallelPulls = 5
)

// puller is the state that the image pulls of all pods share.
type puller struct {
	providers credentialprovider.Providers
	records   *pullrecord.Store // set by Run
	slots     chan struct{}     // holds a token for each pull in progress; nil: no limit
	images    plugins.Turns     // with a limit, an image takes one slot at most, so that a stalled registry does not take all
}

func (p *puller) configure(c *Config, remote bool) error {
	switch {
	case c.MaxParallelImagePulls < 0:
		return fmt.Errorf("kubelet: Config.MaxParallelImagePulls %d: want 0 or more", c.MaxParallelImagePulls)
	case c.MaxParallelImagePulls > 0 || remote:
		p.slots = make(chan struct{}, cmp.Or(c.MaxParallelImagePulls, defaultParallelPulls))
	}
	if (c.ImageCredentialProviderConfig == "") != (c.ImageCredentialProviderBinDir == "") {
		return errors.New("kubelet: Config.ImageCredentialProviderConfig and ImageCredentialProviderBinDir: want both or neither")
	}
	if c.ImageCredentialProviderConfig != "" {
		var err error
		if p.providers, err = credentialprovider.Load(c.ImageCredentialProviderConfig, c.ImageCredentialProviderBinDir); err != nil {
			return fmt.Errorf("kubelet: Config.ImageCredentialProviderConfig: %w", err)
		}
	}
	return nil
}

// acquire waits until the image may be pulled.
func (p *puller) acquire(ctx context.Context, image string) (release func(), err error) {
	if p.slots == nil {
		return func() {}, nil
	}
	unlock, err := p.images.Take(ctx, image)
	if err != nil {
		return nil, err
	}
	select {
	case p.slots <- struct{}{}:
		return func() { <-p.slots; unlock() }, nil
	case <-ctx.Done():
		unlock()
		return nil, ctx.Err()
	}
}

// image ensures that the image of a container or volume is on the node, and that the pod is entitled to it.
func (k *Kubelet) image(ctx context.Context, pod *corev1.Pod, name string, policy corev1.PullPolicy, sandbox *runtimeapi.PodSandboxConfig) error {
	credentials := sync.OnceValue(func() []pullsecret.Credential { return k.credentials(pod, k.lookup(ctx, pod), name) })
	if ok, err := k.imageUsable(ctx, name, policy, credentials); ok || err != nil {
		return err
	}
	release, err := k.puller.acquire(ctx, name)
	if err != nil {
		return &podstate.StepError{Reason: podstate.ReasonPull, Err: fmt.Errorf("pull image %q: %w", name, err)}
	}
	defer release()
	if k.puller.slots != nil { // another pod may have pulled it meanwhile
		if ok, err := k.imageUsable(ctx, name, policy, credentials); ok || err != nil {
			return err
		}
	}
	k.event(pod, corev1.EventTypeNormal, "Pulling", "Pulling image %q", name)
	began := time.Now()
	if err := k.pull(ctx, name, slices.Concat(credentials(), k.nodeCredentials(ctx, pod, name)), sandbox); err != nil {
		return &podstate.StepError{Reason: podstate.ReasonPull, Err: fmt.Errorf("pull image %q: %w", name, err)}
	}
	k.event(pod, corev1.EventTypeNormal, "Pulled", "Successfully pulled image %q in %v", name, time.Since(began).Round(time.Millisecond))
	return nil
}

// imageUsable reports whether a pod with these credentials may use the image without a pull.
func (k *Kubelet) imageUsable(
	ctx context.Context, name string, policy corev1.PullPolicy, credentials func() []pullsecret.Credential,
) (bool, error) {
	if policy == corev1.PullAlways {
		return false, nil
	}
	image, err := k.imageStatus(ctx, name)
	var ok bool
	if image != nil {
		ok, err = k.puller.records.Allows(ctx, name, image, nil)
	}
	if image != nil && !ok && err == nil {
		var secrets []pullrecord.Secret
		for _, c := range credentials() {
			secrets = append(secrets, *c.Secret)
		}
		ok, err = k.puller.records.Allows(ctx, name, image, secrets)
	}
	switch {
	case err != nil:
		return false, &podstate.StepError{Reason: podstate.ReasonPull, Err: fmt.Errorf("image %q: %w", name, err)}
	case !ok && policy == corev1.PullNever: // the message does not reveal which
		return false, &podstate.StepError{
			Reason: podstate.ReasonNeverPull,
			Err:    fmt.Errorf("image %q is not on the node, or needs a pull secret that the pod lacks, and its pull policy is Never", name),
		}
	}
	return ok, nil
}

// imageStatus returns nil for an image that the runtime does not have.
func (k *Kubelet) imageStatus(ctx context.Context, name string) (*runtimeapi.Image, error) {
	ctx, cancel := context.WithTimeout(ctx, k.config.queryTimeout())
	defer cancel()
	resp, err := k.runtime.ImageStatus(ctx, &runtimeapi.ImageSpec{Image: name, UserSpecifiedImage: name}, false)
	if err != nil {
		return nil, err
	}
	return resp.GetImage(), nil
}

func (k *Kubelet) listImages(ctx context.Context) ([]*runtimeapi.Image, error) {
	ctx, cancel := context.WithTimeout(ctx, k.config.queryTimeout())
	defer cancel()
	return k.runtime.ListImages(ctx, nil)
}

// pull tries each credential in turn, and records the one that succeeded.
func (k *Kubelet) pull(ctx context.Context, name string, credentials []pullsecret.Credential, sandbox *runtimeapi.PodSandboxConfig) error {
	if len(credentials) == 0 {
		credentials = []pullsecret.Credential{{}}
	}
	record, err := k.puller.records.Begin(ctx, name, credentials[0].Secret != nil, k.listImages)
	if err != nil {
		return err
	}
	defer record.Close()
	bounded := ctx
	if k.config.PullTimeout > 0 {
		var cancel context.CancelFunc
		bounded, cancel = context.WithTimeout(ctx, k.config.PullTimeout)
		defer cancel()
	}
	var errs []error
	for _, c := range credentials {
		if _, err := k.runtime.PullImage(bounded, &runtimeapi.ImageSpec{Image: name, UserSpecifiedImage: name}, c.Auth, sandbox); err != nil {
			errs = append(errs, err)
			continue
		}
		image, err := k.imageStatus(ctx, name) // PullImage returns an ID or a digest, depending on the runtime
		if image == nil {
			return err
		}
		return record.Succeeded(ctx, image, c.Secret)
	}
	if bounded.Err() == nil && credentials[0].Secret != nil { // otherwise the runtime may still be pulling, or nothing was recorded
		if image, err := k.imageStatus(ctx, name); err == nil {
			errs = append(errs, record.Failed(ctx, image))
		}
	}
	return errors.Join(errs...)
}

// prunePullRecords forgets the credentials of images that are gone.
func (k *Kubelet) prunePullRecords(ctx context.Context) {
	if err := k.puller.records.Prune(ctx, k.listImages); err != nil && ctx.Err() == nil {
		k.logger.Warn("prune the records of image pulls", zap.Error(err))
	}
}

// imageVolumes ensures that the images of a container's image volumes are on the node.
func (k *Kubelet) imageVolumes(ctx context.Context, pod *corev1.Pod, spec *corev1.Container, sandbox *runtimeapi.PodSandboxConfig) error {
	for i := range spec.VolumeMounts {
		if vol := volumeNamed(pod, spec.VolumeMounts[i].Name); vol != nil && vol.Image != nil {
			if err := k.image(ctx, pod, vol.Image.Reference, vol.Image.PullPolicy, sandbox); err != nil {
				return err
			}
		}
	}
	return nil
}
