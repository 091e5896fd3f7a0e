package deviceplugin

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	api "k8s.io/kubelet/pkg/apis/deviceplugin/v1beta1"
)

var errUnavailable = errors.New("its device plugin is not running")

// demand is how many devices of a resource a container needs.
type demand struct {
	container string
	count     int
	passesOn  bool // it is an init container that exits before the next container starts
}

func demandsOf(pod *corev1.Pod) map[corev1.ResourceName][]demand {
	out := map[corev1.ResourceName][]demand{}
	for i, c := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
		sidecar := c.RestartPolicy != nil && *c.RestartPolicy == corev1.ContainerRestartPolicyAlways
		for name, q := range c.Resources.Limits {
			if q.Sign() > 0 {
				out[name] = append(out[name], demand{c.Name, int(q.Value()), i < len(pod.Spec.InitContainers) && !sidecar})
			}
		}
	}
	return out
}

// Allocate assigns devices to the containers of a pod, none of which may be running. A pod keeps the devices that it has if they are healthy, but after
// a restart of the kubelet the plugin is called again: what it prepared may not have survived a reboot. Resources that no plugin has ever registered
// are ignored.
func (m *Manager) Allocate(ctx context.Context, pod *corev1.Pod) error {
	demands := demandsOf(pod)
	for _, name := range slices.Sorted(maps.Keys(demands)) {
		m.mu.Lock()
		known := m.resources[name] != nil
		m.mu.Unlock()
		if !known {
			continue
		}
		if err := m.allocate(ctx, pod.UID, name, demands[name]); err != nil {
			return fmt.Errorf("allocate %s: %w", name, err)
		}
	}
	return nil
}

func (m *Manager) allocate(ctx context.Context, pod types.UID, name corev1.ResourceName, demands []demand) error {
	unlock, err := m.turns.Take(ctx, string(name))
	if err != nil {
		return err
	}
	defer unlock()
	p, free, held := m.available(pod, name)
	if p == nil {
		return errUnavailable
	}
	next := slices.Clone(held)
	if len(held) == 0 || slices.ContainsFunc(held, func(a assignment) bool { return !free.HasAll(a.IDs...) }) {
		if next, err = p.choose(ctx, name, demands, free); err != nil {
			return err
		}
	}
	for i := range next {
		a := &next[i]
		if a.fresh {
			continue
		}
		resp, err := p.client.Allocate(ctx, &api.AllocateRequest{ContainerRequests: []*api.ContainerAllocateRequest{{DevicesIds: a.IDs}}})
		if err != nil {
			return fmt.Errorf("the device plugin's Allocate: %w", err)
		}
		if len(resp.GetContainerResponses()) == 0 {
			return errors.New("the device plugin's Allocate returned no container response")
		}
		if a.Response, err = proto.Marshal(resp.GetContainerResponses()[0]); err != nil {
			return err
		}
		a.PreStart, a.fresh = p.options.GetPreStartRequired(), true
	}
	m.mu.Lock()
	m.pods[pod] = append(slices.DeleteFunc(slices.Clone(m.pods[pod]), func(a assignment) bool { return a.Resource == name }), next...)
	m.mu.Unlock()
	return m.save(ctx)
}

// available returns a resource's plugin if it is running, the healthy devices that no other pod has, and the pod's own assignments.
func (m *Manager) available(pod types.UID, name corev1.ResourceName) (p *plugin, free sets.Set[string], held []assignment) {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := m.resources[name]
	if r == nil || !r.lost.IsZero() {
		return nil, nil, nil
	}
	free = sets.New[string]()
	for _, d := range r.healthy() {
		free.Insert(d.ID)
	}
	for uid, list := range m.pods {
		for _, a := range list {
			switch {
			case a.Resource != name:
			case uid == pod:
				held = append(held, a)
			default:
				free.Delete(a.IDs...)
			}
		}
	}
	return r.plugin, free, held
}

// choose picks devices for each container: first those of init containers that have exited, then those that the plugin prefers.
func (p *plugin) choose(ctx context.Context, name corev1.ResourceName, demands []demand, free sets.Set[string]) ([]assignment, error) {
	var out []assignment
	reusable := sets.New[string]()
	for _, d := range demands {
		if n := len(free) + len(reusable); d.count > n {
			return nil, fmt.Errorf("container %s requests %d, and %d healthy devices are free", d.container, d.count, n)
		}
		ids := sets.List(reusable)[:min(d.count, len(reusable))]
		var preferred []string
		if len(ids) < d.count && p.options.GetGetPreferredAllocationAvailable() {
			resp, err := p.client.GetPreferredAllocation(ctx, &api.PreferredAllocationRequest{ContainerRequests: []*api.ContainerPreferredAllocationRequest{{
				AvailableDeviceIDs: sets.List(free.Union(reusable)), MustIncludeDeviceIDs: ids, AllocationSize: int32(d.count),
			}}})
			if err != nil {
				return nil, fmt.Errorf("the device plugin's GetPreferredAllocation: %w", err)
			}
			if list := resp.GetContainerResponses(); len(list) > 0 {
				preferred = list[0].GetDeviceIDs()
			}
		}
		for _, id := range slices.Concat(preferred, sets.List(free)) {
			if len(ids) < d.count && free.Has(id) {
				ids = append(ids, id)
				free.Delete(id)
			}
		}
		if d.passesOn {
			reusable.Insert(ids...)
		} else {
			reusable.Delete(ids...)
		}
		out = append(out, assignment{Container: d.container, Resource: name, IDs: ids})
	}
	return out, nil
}

// Prepare is called before each start of a container. It calls PreStartContainer of the plugins that require it, and returns their responses to Allocate.
func (m *Manager) Prepare(ctx context.Context, pod types.UID, container string) ([]*api.ContainerAllocateResponse, error) {
	m.mu.Lock()
	assignments := m.pods[pod]
	m.mu.Unlock()
	var out []*api.ContainerAllocateResponse
	for _, a := range assignments {
		if a.Container != container {
			continue
		}
		resp := &api.ContainerAllocateResponse{}
		err := proto.Unmarshal(a.Response, resp)
		if err == nil && a.PreStart {
			err = m.preStart(ctx, pod, &a)
		}
		if err != nil {
			return nil, fmt.Errorf("prepare %s: %w", a.Resource, err)
		}
		out = append(out, resp)
	}
	return out, nil
}

func (m *Manager) preStart(ctx context.Context, pod types.UID, a *assignment) error {
	p, _, _ := m.available(pod, a.Resource)
	if p == nil {
		return errUnavailable
	}
	if !p.options.GetPreStartRequired() { // it has been upgraded
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, api.KubeletPreStartContainerRPCTimeoutInSecs*time.Second)
	defer cancel()
	if _, err := p.client.PreStartContainer(ctx, &api.PreStartContainerRequest{DevicesIds: a.IDs}); err != nil {
		return fmt.Errorf("the device plugin's PreStartContainer: %w", err)
	}
	return nil
}
