package kubelet

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

// Eviction signals, as https://kubernetes.io/docs/concepts/scheduling-eviction/node-pressure-eviction/ names them.
const (
	signalMemory      = "memory.available"
	signalPodsMemory  = "allocatableMemory.available" // within the limit for all pods; it has the thresholds of signalMemory
	signalNodeDisk    = "nodefs.available"
	signalNodeInodes  = "nodefs.inodesFree"
	signalImageDisk   = "imagefs.available"
	signalImageInodes = "imagefs.inodesFree"
	signalPIDs        = "pid.available"
)

// Resources that can run short but that no pod requests.
const (
	resourceInodes corev1.ResourceName = "inodes"
	resourcePIDs   corev1.ResourceName = "pids"
)

// signal measures the available amount of a resource.
type signal struct {
	name      string
	condition corev1.NodeConditionType
	resource  corev1.ResourceName
}

// signals returns all signals, in the order in which shortages are relieved.
func signals() []signal {
	return []signal{
		{signalMemory, corev1.NodeMemoryPressure, corev1.ResourceMemory},
		{signalPodsMemory, corev1.NodeMemoryPressure, corev1.ResourceMemory},
		{signalNodeDisk, corev1.NodeDiskPressure, corev1.ResourceEphemeralStorage},
		{signalNodeInodes, corev1.NodeDiskPressure, resourceInodes},
		{signalImageDisk, corev1.NodeDiskPressure, corev1.ResourceEphemeralStorage},
		{signalImageInodes, corev1.NodeDiskPressure, resourceInodes},
		{signalPIDs, corev1.NodePIDPressure, resourcePIDs},
	}
}

// amount is a quantity or a percentage of a capacity.
type amount struct {
	quantity int64
	percent  float64
}

func (a amount) of(capacity int64) int64 { return a.quantity + int64(float64(capacity)*a.percent/100) }

func parseAmount(text string) (amount, error) {
	if number, ok := strings.CutSuffix(text, "%"); ok {
		if p, err := strconv.ParseFloat(number, 64); err == nil && p >= 0 && p <= 100 {
			return amount{percent: p}, nil
		}
	} else if q, err := resource.ParseQuantity(text); err == nil && q.Sign() >= 0 && q.CmpInt64(math.MaxInt64/4) < 0 {
		return amount{quantity: q.Value()}, nil
	}
	return amount{}, fmt.Errorf("%q: want a quantity such as 500Mi, or 0%% to 100%%", text)
}

// threshold is a level below which pods are evicted.
type threshold struct {
	signal
	level, reclaim amount // once below level, evictions continue until level+reclaim is available
	soft           bool
	grace          time.Duration // for how long a soft threshold may be crossed
}

func defaultEvictionHard() map[string]string {
	return map[string]string{signalMemory: "100Mi", signalNodeDisk: "10%", signalNodeInodes: "5%", signalImageDisk: "15%", signalImageInodes: "5%"}
}

// thresholdsOf parses a Config's thresholds. They are ordered by signal, hard before soft.
func thresholdsOf(c *Config) ([]threshold, error) {
	hard := c.EvictionHard
	if hard == nil {
		hard = defaultEvictionHard()
	}
	var known []string
	for _, s := range signals() {
		if s.name != signalPodsMemory {
			known = append(known, s.name)
		}
	}
	parsed := map[string]map[string]amount{}
	for field, values := range map[string]map[string]string{"EvictionHard": hard, "EvictionSoft": c.EvictionSoft, "EvictionMinimumReclaim": c.EvictionMinimumReclaim} {
		parsed[field] = map[string]amount{}
		for name, text := range values {
			if !slices.Contains(known, name) {
				return nil, fmt.Errorf("kubelet: Config.%s has the signal %q: want one of %s", field, name, strings.Join(known, ", "))
			}
			a, err := parseAmount(text)
			if err != nil {
				return nil, fmt.Errorf("kubelet: Config.%s[%s] is %w", field, name, err)
			}
			parsed[field][name] = a
		}
	}
	soft, graces := slices.Sorted(maps.Keys(c.EvictionSoft)), slices.Sorted(maps.Keys(c.EvictionSoftGracePeriod))
	if !slices.Equal(soft, graces) {
		return nil, fmt.Errorf("kubelet: Config.EvictionSoftGracePeriod has the signals %v: want those of EvictionSoft, %v", graces, soft)
	}
	if c.EvictionMaxPodGracePeriod < 0 {
		return nil, fmt.Errorf("kubelet: Config.EvictionMaxPodGracePeriod is %v: want zero or more", c.EvictionMaxPodGracePeriod)
	}
	var out []threshold
	for _, s := range signals() {
		name := s.name
		if name == signalPodsMemory {
			name = signalMemory
		}
		reclaim, grace := parsed["EvictionMinimumReclaim"][name], c.EvictionSoftGracePeriod[name]
		if grace < 0 {
			return nil, fmt.Errorf("kubelet: Config.EvictionSoftGracePeriod[%s] is %v: want zero or more", name, grace)
		}
		for _, t := range []threshold{{s, parsed["EvictionHard"][name], reclaim, false, 0}, {s, parsed["EvictionSoft"][name], reclaim, true, grace}} {
			if t.level != (amount{}) && t.level.percent != 100 { // either value disables it
				out = append(out, t)
			}
		}
	}
	return out, nil
}

// hardLevel returns how much of a capacity a signal's hard threshold keeps free.
func hardLevel(thresholds []threshold, name string, capacity int64) int64 {
	for _, t := range thresholds {
		if t.name == name && !t.soft {
			return t.level.of(capacity)
		}
	}
	return 0
}
