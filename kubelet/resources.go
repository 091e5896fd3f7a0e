package kubelet

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/node/podstate"
)

const (
	cpuPeriodMicro     = 100000
	minimumShares      = 2
	maximumShares      = 1 << 18
	sharesPerProcessor = 1024

	// The OOM scores of the processes that the kernel kills first and last. Source: the kubelet's policy, by QoS class.
	worstScore, bestScore = 1000, -997

	nodeCritical = "system-node-critical"
	hugePages    = "hugepages-"
)

// linuxResources converts CPU and memory to the runtime's format.
func linuxResources(requests, limits corev1.ResourceList) *runtimeapi.LinuxContainerResources {
	if len(requests)+len(limits) == 0 {
		return nil
	}
	cpu, ok := requests[corev1.ResourceCPU]
	if !ok {
		cpu = limits[corev1.ResourceCPU]
	}
	out := &runtimeapi.LinuxContainerResources{CpuShares: min(max(cpu.MilliValue()*sharesPerProcessor/1000, minimumShares), maximumShares)}
	if cpu := limits[corev1.ResourceCPU]; !cpu.IsZero() {
		out.CpuPeriod = cpuPeriodMicro
		out.CpuQuota = max(cpu.MilliValue()*cpuPeriodMicro/1000, 1000)
	}
	out.MemoryLimitInBytes = limits.Memory().Value()
	return out
}

// containerResources returns a container's resources. The pod's limits apply where the container has none.
func containerResources(pod *corev1.Pod, spec *corev1.Container, node corev1.ResourceList, pages []int64) *runtimeapi.LinuxContainerResources {
	limits := maps.Clone(spec.Resources.Limits)
	if r := pod.Spec.Resources; r != nil {
		for name, q := range r.Limits {
			if own := limits[name]; own.IsZero() {
				if limits == nil {
					limits = corev1.ResourceList{}
				}
				limits[name] = q
			}
		}
	}
	out := linuxResources(spec.Resources.Requests, limits)
	if out == nil {
		out = &runtimeapi.LinuxContainerResources{CpuShares: minimumShares}
	}
	out.OomScoreAdj = oomScore(pod, spec, node)
	for _, size := range pages {
		limit := &runtimeapi.HugepageLimit{PageSize: pageName(size)}
		for name, q := range limits {
			if text, ok := strings.CutPrefix(string(name), hugePages); ok {
				if of, err := resource.ParseQuantity(text); err == nil && of.Value() == size {
					limit.Limit = uint64(q.Value())
				}
			}
		}
		out.HugepageLimits = append(out.HugepageLimits, limit)
	}
	return out
}

// runtimeResources is containerResources plus the settings that depend on the machine's cgroups: an OOM kill hits the whole container, and
// it gets no swap.
func (k *Kubelet) runtimeResources(pod *corev1.Pod, spec *corev1.Container) *runtimeapi.LinuxContainerResources {
	out := containerResources(pod, spec, k.capacity, pageSizes())
	if !k.remote {
		return out
	}
	switch v2, swap := unified(k.cgroups.root), limitsSwap(k.cgroups.root); {
	case v2 && swap:
		out.Unified = map[string]string{"memory.oom.group": "1", "memory.swap.max": "0"}
	case v2:
		out.Unified = map[string]string{"memory.oom.group": "1"}
	case swap:
		out.MemorySwapLimitInBytes = out.MemoryLimitInBytes // v1 limits the sum
	}
	return out
}

// limitsSwap reports whether the kernel accounts for swap in cgroups. The root of cgroup v2 has no such file, so it checks a child.
func limitsSwap(root string) bool {
	has := func(file ...string) bool {
		_, err := os.Stat(filepath.Join(root, filepath.Join(file...)))
		return err == nil
	}
	if !unified(root) {
		return has("memory", "memory.memsw.limit_in_bytes")
	}
	entries, _ := os.ReadDir(root) // an error means no
	return slices.ContainsFunc(entries, func(e os.DirEntry) bool { return e.IsDir() && has(e.Name(), "memory.swap.max") })
}

// sharesLimits reports whether several containers share a pod's limits, which are then not summed.
func sharesLimits(pod *corev1.Pod) bool {
	if pod.Spec.Resources == nil {
		return false
	}
	for name := range pod.Spec.Resources.Limits {
		without := 0
		for i := range pod.Spec.Containers {
			if q := pod.Spec.Containers[i].Resources.Limits[name]; q.IsZero() {
				without++
			}
		}
		if without > 1 {
			return true
		}
	}
	return false
}

// sandboxResources returns the resources of all containers of a pod together. Runtimes that run a pod in a virtual machine use them to size
// it.
func sandboxResources(pod *corev1.Pod) *runtimeapi.LinuxContainerResources {
	return linuxResources(podstate.SumOf(pod, func(r *corev1.ResourceRequirements) corev1.ResourceList { return r.Requests }),
		podstate.SumOf(pod, func(r *corev1.ResourceRequirements) corev1.ResourceList { return r.Limits }))
}

// limitsPages reports whether cgroups can limit huge pages. If they cannot, CRI-O fails containers with such a limit, even one of zero.
func limitsPages(root string) bool {
	if list, err := os.ReadFile(filepath.Join(root, "cgroup.controllers")); err == nil {
		return slices.Contains(strings.Fields(string(list)), "hugetlb")
	}
	_, err := os.Stat(filepath.Join(root, "hugetlb"))
	return err == nil
}

// pageSizes returns the huge page sizes, in bytes, for which containers can have limits.
func pageSizes() []int64 {
	if !limitsPages(cgroupRoot) {
		return nil
	}
	entries, _ := os.ReadDir("/sys/kernel/mm/hugepages") // missing if there are no huge pages
	var out []int64
	for _, e := range entries {
		size, ok := strings.CutPrefix(e.Name(), hugePages)
		if n, err := strconv.ParseInt(strings.TrimSuffix(size, "kB"), 10, 64); ok && err == nil {
			out = append(out, n<<10)
		}
	}
	return out
}

// pageName formats a page size as in the names of cgroup files, such as 2MB.
func pageName(size int64) string {
	switch {
	case size >= 1<<30:
		return strconv.FormatInt(size>>30, 10) + "GB"
	case size >= 1<<20:
		return strconv.FormatInt(size>>20, 10) + "MB"
	}
	return strconv.FormatInt(size>>10, 10) + "KB"
}

// oomScore returns a container's oom_score_adj. Between the classes that are killed first and last, it depends on the share of the
// machine's memory that the container requests.
func oomScore(pod *corev1.Pod, spec *corev1.Container, node corev1.ResourceList) int64 {
	total := node.Memory().Value()
	switch {
	case pod.Spec.PriorityClassName == nodeCritical, pod.Status.QOSClass == corev1.PodQOSGuaranteed:
		return bestScore
	case pod.Status.QOSClass == corev1.PodQOSBestEffort, total == 0:
		return worstScore
	}
	asked := spec.Resources.Requests.Memory().Value()
	if podstate.Sidecar(spec) && len(pod.Spec.Containers) > 0 { // it must outlive the containers that it serves
		least := pod.Spec.Containers[0].Resources.Requests.Memory().Value()
		for i := range pod.Spec.Containers {
			least = min(least, pod.Spec.Containers[i].Resources.Requests.Memory().Value())
		}
		asked = max(asked, least)
	}
	if r := pod.Spec.Resources; r != nil { // all containers share the rest of the pod's request
		rest, n := r.Requests.Memory().Value(), int64(len(pod.Spec.Containers))
		for i := range pod.Spec.Containers {
			rest -= pod.Spec.Containers[i].Resources.Requests.Memory().Value()
		}
		asked += max(rest, 0) / max(n, 1)
	}
	return min(max(worstScore-int64(float64(asked)/float64(total)*1000), worstScore+bestScore), worstScore-1)
}
