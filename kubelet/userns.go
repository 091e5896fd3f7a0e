package kubelet

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strconv"
	"strings"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/files"
)

// idsPerPod is the number of user and group IDs of a pod with a user namespace. The first idsPerPod IDs are reserved for the machine.
const idsPerPod = 65536

func idsFile(uid string) string { return path.Join(podDir(uid), "userns") }

// userNamespace returns the mapping of a pod's user and group IDs to the machine's, or nil if they are the same. A pod keeps its mapping
// for life, even across kubelet restarts.
func (k *Kubelet) userNamespace(ctx context.Context, pod *corev1.Pod, f *features) (*runtimeapi.UserNamespace, error) {
	if !f.containers || pod.Spec.HostUsers == nil || *pod.Spec.HostUsers {
		return nil, nil
	}
	handler, err := k.runtimeHandler(ctx, pod)
	if err != nil {
		return nil, err
	}
	if !f.ownUsers[handler] {
		return nil, errors.New("hostUsers: false: the runtime does not support user namespaces; " +
			"it needs containerd 2.0 or CRI-O 1.30, runc 1.2 or crun 1.9, and Linux 6.3")
	}
	first, err := k.idsOf(string(pod.UID))
	if err != nil {
		return nil, fmt.Errorf("user namespace: %w", err)
	}
	ids := []*runtimeapi.IDMapping{{HostId: first, ContainerId: 0, Length: idsPerPod}}
	return &runtimeapi.UserNamespace{Mode: runtimeapi.NamespaceMode_POD, Uids: ids, Gids: ids}, nil
}

// idsOf returns the first host ID of a pod's range: the range that it already has, or else the lowest that no other pod of this kubelet
// has.
func (k *Kubelet) idsOf(uid string) (uint32, error) {
	k.idsMu.Lock()
	defer k.idsMu.Unlock()
	pods, err := fs.ReadDir(k.root.FS(), "pods")
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, err
	}
	taken := map[uint32]bool{}
	for _, p := range pods {
		text, err := k.root.ReadFile(idsFile(p.Name()))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		} else if err != nil {
			return 0, err
		}
		first, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 32)
		if err != nil || first == 0 || first%idsPerPod != 0 {
			k.logger.Warn("ignoring a corrupt record of a pod's user IDs", zap.String("file", idsFile(p.Name())))
			continue // that pod gets new IDs when it next starts
		}
		if p.Name() == uid {
			return uint32(first), nil
		}
		taken[uint32(first)] = true
	}
	first := uint32(idsPerPod)
	for taken[first] {
		first += idsPerPod
	}
	if first == 0 {
		return 0, errors.New("all users of the machine are taken")
	}
	if err := files.MkdirAllIn(k.root, podDir(uid), 0o755); err != nil {
		return 0, err
	}
	return first, files.Replace(k.root, idsFile(uid), []byte(strconv.FormatUint(uint64(first), 10)), 0o600)
}
