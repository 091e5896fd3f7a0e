package kubelet

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

var epoch = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func TestThresholds(t *testing.T) {
	soft := Config{
		EvictionHard: map[string]string{"memory.available": "100", "pid.available": "10%", "nodefs.available": "100%"},
		EvictionSoft: map[string]string{"memory.available": "30%"}, EvictionSoftGracePeriod: map[string]time.Duration{"memory.available": 2 * time.Minute},
		EvictionMinimumReclaim: map[string]string{"pid.available": "50"},
	}
	for name, tc := range map[string]struct {
		config    Config
		signal    string
		capacity  int64
		available []int64 // a minute apart
		want      string  // for each: hard, soft or no eviction
	}{
		"memory":             {Config{}, signalMemory, 1 << 30, []int64{100 << 20, 100<<20 - 1}, "-h"},
		"memory of all pods": {Config{}, signalPodsMemory, 1 << 30, []int64{100 << 20, 100<<20 - 1}, "-h"},
		"disk":               {Config{}, signalNodeDisk, 100, []int64{10, 9, 10}, "-h-"},
		"images":             {Config{}, signalImageDisk, 100, []int64{15, 14}, "-h"},
		"inodes":             {Config{}, signalNodeInodes, 100, []int64{5, 4}, "-h"},
		"unknown":            {Config{}, signalMemory, 0, []int64{0}, "-"},
		"PIDs by default":    {Config{}, signalPIDs, 100, []int64{0}, "-"},
		"omitted":            {soft, signalImageDisk, 100, []int64{0}, "-"},
		"turned off":         {soft, signalNodeDisk, 100, []int64{0}, "-"},
		"soft":               {soft, signalMemory, 1000, []int64{299, 299, 300, 299, 299, 299, 99}, "-----sh"},
		"minimum reclaim":    {soft, signalPIDs, 1000, []int64{120, 99, 149, 150, 120}, "-hh--"},
	} {
		thresholds, err := thresholdsOf(&tc.config)
		require.NoError(t, err, name)
		p := pressure{thresholds: thresholds}
		var got strings.Builder
		for i, available := range tc.available {
			switch due, _ := p.update(map[string]reading{tc.signal: {available, tc.capacity}}, epoch.Add(time.Duration(i)*time.Minute)); {
			case len(due) == 0:
				got.WriteString("-")
			case due[0].soft:
				got.WriteString("s")
			default:
				got.WriteString("h")
			}
		}
		require.Equal(t, tc.want, got.String(), name)
	}
}

func TestInvalidResourceSettings(t *testing.T) {
	memory := func(q string) corev1.ResourceList { return corev1.ResourceList{"memory": resource.MustParse(q)} }
	for want, c := range map[string]Config{
		`EvictionHard has the signal "memory"`:         {EvictionHard: map[string]string{"memory": "1Gi"}},
		`EvictionHard[memory.available] is "101%"`:     {EvictionHard: map[string]string{"memory.available": "101%"}},
		`EvictionMinimumReclaim[pid.available] is "-1`: {EvictionMinimumReclaim: map[string]string{"pid.available": "-1"}},
		"want those of EvictionSoft":                   {EvictionSoft: map[string]string{"memory.available": "1Gi"}},
		"SystemReserved has pods=1":                    {SystemReserved: corev1.ResourceList{"pods": resource.MustParse("1")}},
		"more memory free than the node's capacity":    {SystemReserved: memory("600Mi"), KubeReserved: memory("600Mi")},
		"MaxParallelImagePulls -1":                     {MaxParallelImagePulls: -1},
		"want both or neither":                         {ImageCredentialProviderBinDir: "bin"},
	} {
		k := &Kubelet{config: c, capacity: machineOf1Gi, remote: true, ownsMachine: true}
		require.ErrorContains(t, k.configureResources(), want)
	}
	shared := &Kubelet{config: Config{EvictionHard: map[string]string{"memory.available": "1Gi"}}}
	require.ErrorContains(t, shared.configureResources(), "shares its machine")
}

func TestVictims(t *testing.T) {
	pod := func(name string, class corev1.PodQOSClass, priority int32, cpu string) *corev1.Pod {
		p := podWith(t, `containers: [{name: a, resources: {requests: {cpu: `+cpu+`}}}]`)
		p.Name, p.Status.QOSClass, p.Spec.Priority = name, class, &priority
		return p
	}
	const critical = 2_000_000_000
	others := []*corev1.Pod{
		pod("guaranteed", corev1.PodQOSGuaranteed, 0, "3"), pod("small", corev1.PodQOSBurstable, 0, "1"), pod("large", corev1.PodQOSBurstable, 0, "2"),
		pod("idle", corev1.PodQOSBestEffort, 0, "0"), pod("critical", corev1.PodQOSBurstable, critical, "2"),
	}
	for cpu, want := range map[string][]string{
		"1": {"small"}, "2": {"large"}, "3": {"large", "small"}, "4": {"guaranteed", "small"}, "6": {"guaranteed", "large", "small"}, "7": nil,
	} {
		var got []string
		for _, p := range victimsFor(pod("new", corev1.PodQOSBurstable, critical, cpu), others, corev1.ResourceList{"cpu": resource.MustParse("8"), "pods": resource.MustParse("9")}) {
			got = append(got, p.Name)
		}
		require.Equal(t, want, got, cpu)
	}
}

func TestMachineProblems(t *testing.T) {
	for want, m := range map[string]machineFacts{
		"":                         {driver: driverSystemd, systemd: true, busctl: true, unified: true, swap: true, limitsSwap: true},
		"set Config.CgroupDriver":  {},
		"remove the setting":       {driver: driverCgroupfs, configured: driverSystemd},
		"systemd is not running":   {driver: driverSystemd},
		"busctl is not in PATH":    {driver: driverSystemd, systemd: true},
		"set SystemdCgroup = true": {driver: driverCgroupfs, systemd: true, unified: true},
		"swapoff -a":               {driver: driverCgroupfs, systemd: true, swap: true, limitsSwap: true},
	} {
		if got := m.problems(); want == "" {
			require.Empty(t, got)
		} else {
			require.Len(t, got, 1, want)
			require.Contains(t, got[0].Message, want)
		}
	}
}

func TestRank(t *testing.T) {
	pod := func(name string, priority int32, used, asked int64) candidate {
		return candidate{pod: &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: corev1.PodSpec{Priority: &priority}}, known: true, used: used, asked: asked}
	}
	unknown := candidate{pod: &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "unknown"}}}
	list := []candidate{
		pod("modest", 0, 50, 100), pod("important", 1000, 900, 0), pod("larger", 0, 300, 100), pod("small", 0, 100, 0), pod("fewer", -1, 110, 100),
		pod("modest and unimportant", -5, 10, 100), unknown,
	}
	rank(list)
	var got []string
	for _, c := range list {
		got = append(got, c.pod.Name)
	}
	require.Equal(t, []string{"unknown", "fewer", "larger", "small", "important", "modest and unimportant", "modest"}, got)
}

func TestEvictionMessage(t *testing.T) {
	s := shortage{signal: signal{resource: corev1.ResourceMemory}, threshold: 100 << 20, available: 92 << 10}
	pod := podWith(t, "containers: [{name: a}, {name: b, resources: {requests: {memory: 1Gi}}}]")
	require.Equal(t, "The node was low on resource: memory. Threshold quantity: 100Mi, available: 92Ki. Container a was using 120Mi, request is 0, has larger consumption of memory. ",
		s.message(&candidate{pod: pod, containers: map[string]int64{"a": 120 << 20, "b": 500 << 20}}))
}

func TestRefusedUnderPressure(t *testing.T) {
	high, tolerant := int32(2_000_000_000), []corev1.Toleration{{Key: corev1.TaintNodeMemoryPressure, Operator: corev1.TolerationOpExists}}
	for name, tc := range map[string]struct {
		short corev1.NodeConditionType
		pod   corev1.Pod
		after time.Duration
		want  string
	}{
		"no pressure":              {pod: corev1.Pod{Status: corev1.PodStatus{QOSClass: corev1.PodQOSBestEffort}}},
		"memory, asks for nothing": {short: corev1.NodeMemoryPressure, pod: corev1.Pod{Status: corev1.PodStatus{QOSClass: corev1.PodQOSBestEffort}}, want: "The node had condition: [MemoryPressure]. "},
		"memory, tolerates it":     {short: corev1.NodeMemoryPressure, pod: corev1.Pod{Spec: corev1.PodSpec{Tolerations: tolerant}, Status: corev1.PodStatus{QOSClass: corev1.PodQOSBestEffort}}},
		"memory, says its need":    {short: corev1.NodeMemoryPressure, pod: corev1.Pod{Status: corev1.PodStatus{QOSClass: corev1.PodQOSBurstable}}},
		"disk":                     {short: corev1.NodeDiskPressure, pod: corev1.Pod{Status: corev1.PodStatus{QOSClass: corev1.PodQOSGuaranteed}}, want: "The node had condition: [DiskPressure]. "},
		"disk, critical":           {short: corev1.NodeDiskPressure, pod: corev1.Pod{Spec: corev1.PodSpec{Priority: &high}}},
		"disk, a while ago":        {short: corev1.NodeDiskPressure, after: pressureHolds},
	} {
		var p pressure
		if tc.short != "" {
			p.last = map[corev1.NodeConditionType]time.Time{tc.short: epoch}
		}
		got := ""
		if f := p.refuse(&tc.pod, epoch.Add(tc.after)); f != nil {
			require.Equal(t, "Evicted", f.Reason)
			got = f.Message
		}
		require.Equal(t, tc.want, got, name)
	}
}

func TestAllocatable(t *testing.T) {
	capacity := corev1.ResourceList{
		"cpu": resource.MustParse("4"), "memory": resource.MustParse("8Gi"), "hugepages-2Mi": resource.MustParse("1Gi"), "ephemeral-storage": resource.MustParse("100Gi"),
	}
	reserved := corev1.ResourceList{"cpu": resource.MustParse("250m"), "memory": resource.MustParse("512Mi")}
	for want, c := range map[string]Config{
		"4 7068Mi 90Gi":     {},
		"4 8Gi 90Gi":        {Capacity: corev1.ResourceList{"memory": resource.MustParse("8Gi")}},
		"3500m 6044Mi 90Gi": {KubeReserved: reserved, SystemReserved: reserved},
		"4 5Gi 100Gi":       {EvictionHard: map[string]string{"memory.available": "25%"}},
	} {
		k := &Kubelet{config: c, capacity: capacity, remote: true, ownsMachine: true}
		require.NoError(t, k.configureResources())
		got := k.allocatable
		require.Equal(t, want, got.Cpu().String()+" "+got.Memory().String()+" "+got.StorageEphemeral().String())
	}
}
