package kubelet

import (
	"net/http"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"
)

// serveConfig serves /configz: the settings that have a field in upstream's KubeletConfiguration.
func (k *Kubelet) serveConfig(w http.ResponseWriter, _ *http.Request) {
	c := &k.config
	hard, graces := c.EvictionHard, map[string]string{}
	if hard == nil && k.ownsMachine {
		hard = defaultEvictionHard()
	}
	for name, d := range c.EvictionSoftGracePeriod {
		graces[name] = d.String()
	}
	writeJSON(w, map[string]any{"kubeletconfig": map[string]any{
		"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration",

		"address":                   c.Address,
		"port":                      c.Port,
		"maxPods":                   k.capacity.Pods().Value(),
		"clusterDNS":                c.ClusterDNS,
		"clusterDomain":             c.ClusterDomain,
		"resolvConf":                c.ResolverConfig,
		"cgroupDriver":              c.CgroupDriver,
		"podPidsLimit":              c.PodPidsLimit,
		"allowedUnsafeSysctls":      c.AllowedUnsafeSysctls,
		"registerWithTaints":        c.Taints,
		"nodeStatusReportFrequency": c.StatusInterval.String(),
		"nodeLeaseDurationSeconds":  int64(4 * c.HeartbeatEvery / time.Second),
		"runtimeRequestTimeout":     c.RuntimeTimeout.String(),
		"containerLogMaxSize":       resource.NewQuantity(c.ContainerLogMaxSize, resource.BinarySI),
		"containerLogMaxFiles":      c.ContainerLogMaxFiles,
		"kubeReserved":              c.KubeReserved,
		"systemReserved":            c.SystemReserved,
		"evictionHard":              hard,
		"evictionSoft":              c.EvictionSoft,
		"evictionSoftGracePeriod":   graces,
		"evictionMaxPodGracePeriod": int64(c.EvictionMaxPodGracePeriod / time.Second),
		"evictionMinimumReclaim":    c.EvictionMinimumReclaim,
		"maxParallelImagePulls":     cap(k.puller.slots),
		"crashLoopBackOff":          map[string]any{"maxContainerRestartPeriod": c.RestartDelayMax.String()},
	}})
}
