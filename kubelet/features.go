package kubelet

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/node/podstate"
)

// The values of Config.CgroupDriver.
const (
	driverSystemd  = "systemd"
	driverCgroupfs = "cgroupfs"
)

// features are the runtime's capabilities. The zero value describes a runtime of plain processes, which share the machine's files and
// network.
type features struct {
	containers   bool            // pods have files and cgroups of their own
	driver       string          // cgroup driver; if empty, it is unknown and the runtime places the cgroups
	strictGroups bool            // supplementalGroupsPolicy
	deepReadOnly map[string]bool // recursive read-only mounts, by runtime handler
	ownUsers     map[string]bool // user namespaces, by runtime handler
	noNetwork    error           // why only pods with hostNetwork can start, such as that no CNI plugin is installed yet
}

// cgroupParent returns the cgroup parent for pods that have no cgroup of their own, in the form that the cgroup driver expects. It needs no
// cleanup.
func (f *features) cgroupParent() string {
	switch f.driver {
	case driverSystemd:
		return "/keelson.slice"
	case driverCgroupfs:
		return "/keelson"
	}
	return ""
}

// features queries the runtime, which may have been upgraded since the last pod.
func (k *Kubelet) features(ctx context.Context) (*features, error) {
	ctx, cancel := context.WithTimeout(ctx, k.config.queryTimeout())
	defer cancel()
	config, err := k.runtime.RuntimeConfig(ctx)
	old := status.Code(err) == codes.Unimplemented // containerd before 2.0
	if err != nil && !old {
		return nil, fmt.Errorf("configuration of the runtime: %w", err)
	}
	if !old && config.GetLinux() == nil {
		return &features{}, nil
	}
	st, err := k.runtime.Status(ctx, old && k.config.CgroupDriver == "")
	if err != nil {
		return nil, fmt.Errorf("status of the runtime: %w", err)
	}
	f := &features{containers: true, driver: k.config.CgroupDriver, strictGroups: st.GetFeatures().GetSupplementalGroupsPolicy(), deepReadOnly: map[string]bool{}, ownUsers: map[string]bool{}}
	for _, h := range st.GetRuntimeHandlers() {
		f.deepReadOnly[h.GetName()] = h.GetFeatures().GetRecursiveReadOnlyMounts()
		f.ownUsers[h.GetName()] = h.GetFeatures().GetUserNamespaces()
	}
	for _, c := range st.GetStatus().GetConditions() {
		if c.GetType() == runtimeapi.NetworkReady && !c.GetStatus() {
			f.noNetwork = fmt.Errorf("%w: NetworkReady=false reason:%s message:%s", podstate.ErrNetworkNotReady, c.GetReason(),
				c.GetMessage())
		}
	}
	switch {
	case !old && config.Linux.CgroupDriver == runtimeapi.CgroupDriver_SYSTEMD:
		f.driver = driverSystemd
	case !old:
		f.driver = driverCgroupfs
	case f.driver == "":
		f.driver = containerdDriver(st.GetInfo()["config"])
	}
	return f, nil
}

// containerdDriver reads the cgroup driver from containerd's configuration, the only source before 2.0. It returns "" for other runtimes.
func containerdDriver(config string) string {
	var c struct {
		Containerd struct {
			DefaultRuntimeName string `json:"defaultRuntimeName"`
			Runtimes           map[string]struct {
				Options struct{ SystemdCgroup bool }
			} `json:"runtimes"`
		} `json:"containerd"`
		SystemdCgroup bool `json:"systemdCgroup"`
	}
	if json.Unmarshal([]byte(config), &c) != nil || (c.Containerd.DefaultRuntimeName == "" && !c.SystemdCgroup) {
		return ""
	}
	if c.SystemdCgroup || c.Containerd.Runtimes[c.Containerd.DefaultRuntimeName].Options.SystemdCgroup {
		return driverSystemd
	}
	return driverCgroupfs
}

// refuse returns an error if a pod requests a feature that the runtime would silently ignore.
func (f *features) refuse(pod *corev1.Pod) error {
	if !f.containers {
		return nil // the process runtime documents what it ignores
	}
	sc := pod.Spec.SecurityContext
	wantsStrict := sc != nil && sc.SupplementalGroupsPolicy != nil && *sc.SupplementalGroupsPolicy == corev1.SupplementalGroupsPolicyStrict
	switch {
	case wantsStrict && !f.strictGroups:
		return errors.New("supplementalGroupsPolicy: Strict: the runtime would add the groups of the image all the same; it needs containerd 2.0 or CRI-O 1.31")
	}
	return nil
}
