package kubelet

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/node/podstate"
)

// Labels and annotations of sandboxes and containers; the first four are those of every kubelet, and crictl shows them.
const (
	labelPodName       = "io.kubernetes.pod.name"
	labelPodNamespace  = "io.kubernetes.pod.namespace"
	labelPodUID        = "io.kubernetes.pod.uid"
	labelContainerName = "io.kubernetes.container.name"

	annotationHash    = "io.kubernetes.container.hash"
	annotationSize    = "keelson.dev/container.resources.hash"
	annotationRestart = "io.kubernetes.container.restartCount"
	annotationGrace   = "io.kubernetes.pod.terminationGracePeriod"

	annotationMessagePath   = "io.kubernetes.container.terminationMessagePath"
	annotationMessagePolicy = "io.kubernetes.container.terminationMessagePolicy"
)

// sight is what the runtime says about one pod. Ended containers don't change, so they are asked for once.
type sight struct {
	sandboxes  []podstate.Sandbox
	containers []podstate.Container
}

// look asks the runtime about one pod. old is the last answer.
func (k *Kubelet) look(ctx context.Context, uid string, old sight) (sight, error) {
	ctx, cancel := context.WithTimeout(ctx, k.config.queryTimeout())
	defer cancel()
	selector := map[string]string{labelPodUID: uid}
	sandboxes, err := k.runtime.ListPodSandbox(ctx, &runtimeapi.PodSandboxFilter{LabelSelector: selector})
	if err != nil {
		return old, err
	}
	containers, err := k.runtime.ListContainers(ctx, &runtimeapi.ContainerFilter{LabelSelector: selector})
	if err != nil {
		return old, err
	}
	var out sight
	for _, s := range sandboxes {
		sb := podstate.Sandbox{
			ID: s.Id, Attempt: s.GetMetadata().GetAttempt(),
			Ready: s.State == runtimeapi.PodSandboxState_SANDBOX_READY, Created: time.Unix(0, s.CreatedAt),
		}
		i := slices.IndexFunc(old.sandboxes, func(o podstate.Sandbox) bool { return o.ID == s.Id })
		sb.Dead = !sb.Ready && (i < 0 || old.sandboxes[i].Ready || old.sandboxes[i].Dead)
		switch {
		case i >= 0 && len(old.sandboxes[i].IPs) > 0:
			sb.IPs = old.sandboxes[i].IPs
		case sb.Ready:
			if sb.IPs, err = k.addresses(ctx, s.Id); err != nil {
				return old, err
			}
		}
		out.sandboxes = append(out.sandboxes, sb)
	}
	slices.SortFunc(out.sandboxes, func(a, b podstate.Sandbox) int {
		return cmp.Or(cmp.Compare(a.Attempt, b.Attempt), a.Created.Compare(b.Created), cmp.Compare(a.ID, b.ID))
	})
	for _, c := range containers {
		if i := slices.IndexFunc(old.containers, func(o podstate.Container) bool { return o.ID == c.Id }); i >= 0 &&
			old.containers[i].State == podstate.StateExited && !old.containers[i].Lost {
			out.containers = append(out.containers, old.containers[i])
			continue
		}
		resp, err := k.runtime.ContainerStatus(ctx, c.Id, false)
		if status.Code(err) == codes.NotFound {
			continue
		}
		if err != nil {
			return old, err
		}
		out.containers = append(out.containers, containerOf(c.PodSandboxId, resp.GetStatus()))
	}
	return out, nil
}

func (k *Kubelet) addresses(ctx context.Context, sandboxID string) ([]string, error) {
	resp, err := k.runtime.PodSandboxStatus(ctx, sandboxID, false)
	if err != nil {
		return nil, err
	}
	network := resp.GetStatus().GetNetwork()
	if network.GetIp() == "" {
		return k.config.hostIPs(), nil // the host's network
	}
	ips := []string{network.GetIp()}
	for _, more := range network.GetAdditionalIps() {
		ips = append(ips, more.GetIp())
	}
	return k.config.podIPs(ips), nil
}

func containerOf(sandboxID string, st *runtimeapi.ContainerStatus) podstate.Container {
	c := podstate.Container{
		ID: st.GetId(), Sandbox: sandboxID, Name: st.GetLabels()[labelContainerName], Attempt: st.GetMetadata().GetAttempt(),
		Hash: st.GetAnnotations()[annotationHash], Size: st.GetAnnotations()[annotationSize], Image: st.GetImage().GetImage(),
		ImageID: cmp.Or(st.GetImageRef(), st.GetImageId()),
		Created: time.Unix(0, st.GetCreatedAt()), ExitCode: st.GetExitCode(), Reason: st.GetReason(), Message: st.GetMessage(),
		LogPath: st.GetLogPath(),
	}
	if c.Name == "" {
		c.Name = st.GetMetadata().GetName()
	}
	if t := st.GetStartedAt(); t != 0 {
		c.Started = time.Unix(0, t)
	}
	if t := st.GetFinishedAt(); t != 0 {
		c.Finished = time.Unix(0, t)
	}
	switch st.GetState() {
	case runtimeapi.ContainerState_CONTAINER_CREATED:
		c.State = podstate.StateCreated
	case runtimeapi.ContainerState_CONTAINER_RUNNING:
		c.State = podstate.StateRunning
	case runtimeapi.ContainerState_CONTAINER_EXITED:
		c.State = podstate.StateExited
	default:
		c.State = podstate.StateUnknown
	}
	return c
}
