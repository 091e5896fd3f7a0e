package kubelet

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/kubernetes/dra"
	"github.com/keelson-dev/keelson/kubelet/devices"
	"github.com/keelson-dev/keelson/kubelet/plugins"
)

// devicesDir, below the kubelet's root, holds the state of ResourceClaims.
const devicesDir = "devices"

// openDevices creates the device manager. The returned function closes its connections.
func (k *Kubelet) openDevices(root *os.Root, w *plugins.Watcher) (func(), error) {
	registry := devices.RegistryOf(w)
	m, err := devices.New(root, devicesDir, func(ctx context.Context, name string) (devices.Driver, error) {
		if d := k.config.DeviceDrivers[name]; d != nil {
			return d, nil
		}
		return registry.Driver(ctx, name)
	})
	if m == nil {
		return nil, err
	}
	if err != nil {
		k.logger.Warn("some claims are forgotten", zap.Error(err))
	}
	k.devices = m
	ctx, cancel := context.WithCancel(context.Background())
	var pruning sync.WaitGroup
	pruning.Go(func() { k.pruneResourceSlices(ctx, root, registry.Connected) })
	return func() {
		cancel()
		pruning.Wait()
		if err := registry.Close(); err != nil {
			k.logger.Info("closing the connections of device drivers", zap.Error(err))
		}
	}, nil
}

// prepareDevices asks the drivers to prepare the devices of a pod's claims.
func (k *Kubelet) prepareDevices(ctx context.Context, pod *corev1.Pod) error {
	if len(pod.Spec.ResourceClaims) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, k.config.RuntimeTimeout)
	defer cancel()
	var claims []*resourcev1.ResourceClaim
	for i := range pod.Spec.ResourceClaims {
		entry := &pod.Spec.ResourceClaims[i]
		name, known := dra.ResourceClaimOf(pod, entry)
		if !known {
			return fmt.Errorf("resourceClaims: the claim for %s has not been created yet", entry.Name)
		}
		if name == "" {
			continue
		}
		claim, err := client.For(k.client, kind.ResourceClaim).Get(ctx, pod.Namespace, name)
		if err != nil {
			return fmt.Errorf("resourceClaims: %w", err)
		}
		if err := dra.ResourceClaimIsFor(pod, entry, claim); err != nil {
			return fmt.Errorf("resourceClaims: %w", err)
		}
		if claim.Status.Allocation == nil || !dra.ReservedForPod(claim, pod) {
			return fmt.Errorf("resourceClaims: resourceclaim %s has no devices that are reserved for the pod", name)
		}
		if err := checkRequests(pod, entry.Name, claim); err != nil {
			return err
		}
		claims = append(claims, claim)
	}
	if err := k.devices.Prepare(ctx, pod.UID, claims); err != nil {
		return fmt.Errorf("resourceClaims: %w", err)
	}
	return nil
}

// checkRequests rejects containers that name a request that their claim does not have: they would start without a device.
func checkRequests(pod *corev1.Pod, entry string, claim *resourcev1.ResourceClaim) error {
	var names []string
	for _, r := range claim.Spec.Devices.Requests {
		names = append(names, r.Name)
	}
	for _, c := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
		for _, use := range c.Resources.Claims {
			if use.Name == entry && use.Request != "" && !slices.Contains(names, use.Request) {
				return fmt.Errorf("container %s: resources.claims: resourceclaim %s has no request %s, but %s", c.Name, claim.Name, use.Request, strings.Join(names, ", "))
			}
		}
	}
	return nil
}

// addDevices gives a container the devices that it references in its pod's claims.
func (k *Kubelet) addDevices(pod *corev1.Pod, spec *corev1.Container, config *runtimeapi.ContainerConfig, f *features) error {
	if len(spec.Resources.Claims) == 0 {
		return nil
	}
	ready := k.devices.Of(pod.UID)
	var names []string
	for _, use := range spec.Resources.Claims {
		i := slices.IndexFunc(pod.Spec.ResourceClaims, func(c corev1.PodResourceClaim) bool { return c.Name == use.Name })
		if i < 0 {
			return fmt.Errorf("resources.claims: the pod has no claim %s", use.Name)
		}
		name, _ := dra.ResourceClaimOf(pod, &pod.Spec.ResourceClaims[i])
		if name == "" {
			continue
		}
		own, ok := ready[name]
		if !ok {
			return fmt.Errorf("resources.claims: the devices of resourceclaim %s are not ready", name)
		}
		for _, d := range own {
			if !d.For(use.Request) {
				continue
			}
			for _, key := range slices.Sorted(maps.Keys(d.Env)) {
				if !slices.ContainsFunc(config.Envs, func(e *runtimeapi.KeyValue) bool { return e.Key == key }) {
					config.Envs = append(config.Envs, &runtimeapi.KeyValue{Key: key, Value: []byte(d.Env[key])})
				}
			}
			for _, id := range d.CDI {
				if !slices.Contains(names, id) {
					names = append(names, id)
				}
			}
		}
	}
	if len(names) > 0 && !f.containers {
		k.event(pod, corev1.EventTypeWarning, "DevicesNotInjected",
			"Container %s runs as a process, which CDI changes nothing for: it has the machine's own device files, and nothing else of %s", spec.Name, strings.Join(names, ", "))
		return nil
	}
	for _, id := range names {
		config.CDIDevices = append(config.CDIDevices, &runtimeapi.CDIDevice{Name: id})
	}
	return nil
}

// releaseDevices releases the devices of a pod that has stopped. Other pods may get its claims as soon as the API server knows of the stop,
// so the drivers are called first.
func (k *Kubelet) releaseDevices(ctx context.Context, pod *corev1.Pod) error {
	k.devicePlugins.Release(ctx, pod.UID)
	err := k.devices.Release(ctx, pod.UID)
	if err != nil && !errors.Is(err, context.Canceled) {
		k.event(pod, corev1.EventTypeWarning, "FailedUnprepareDynamicResources", "Releasing devices failed: %v", err)
	}
	return err
}
