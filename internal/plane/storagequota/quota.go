package storagequota

import (
	"fmt"
	"math"
	"slices"
)

// fixedMemory is set aside for memory that does not grow with the data: code, built-in kinds and a burst of history.
const fixedMemory = 128 << 20

// defaultQuota returns the quota for a memory limit. With histories and caches of encoded objects, the data then takes less than half of
// the limit, which leaves room for requests, watches and garbage.
func defaultQuota(memory int64) int64 { return max(memory/8, (memory-fixedMemory)/4) }

// Offer is the record that a member publishes.
type Offer struct {
	Memory int64 `json:"memory"`          // its memory limit
	Bytes  int64 `json:"bytes,omitempty"` // the configured quota; 0 means the default, and a negative value no limit

	ResourceQuotas bool `json:"resourceQuotas,omitempty"` // it enforces them, for units too; an earlier release overwrites this
}

// floor keeps the default quota above the data that an earlier release stored.
type floor struct {
	Bytes   int64    `json:"bytes,omitempty"`
	Memory  int64    `json:"memory,omitempty"`  // the smallest limit when Bytes was set
	Awaited []string `json:"awaited,omitempty"` // members that have not started with a quota yet, and so may accept more data
}

// quota returns the smallest quota that the offers allow, or 0 for no limit.
func quota(offers []Offer, f floor) int64 {
	least := int64(math.MaxInt64)
	for _, o := range offers {
		switch {
		case o.Bytes > 0:
			least = min(least, o.Bytes)
		case o.Bytes == 0:
			least = min(least, max(defaultQuota(o.Memory), f.on(o.Memory)))
		}
	}
	if least == math.MaxInt64 {
		return 0
	}
	return least
}

// limiters returns the names of the offers that allow the least, or nil if all allow the same.
func limiters(names []string, offers []Offer, f floor) (least []string) {
	for i, offer := range offers {
		if quota([]Offer{offer}, f) == quota(offers, f) {
			least = append(least, names[i])
		}
	}
	if len(least) == len(offers) {
		return nil
	}
	slices.Sort(least)
	return least
}

// on returns the floor for a machine. It shrinks with the memory, as after a restore to a smaller machine.
func (f floor) on(memory int64) int64 {
	if memory >= f.Memory {
		return f.Bytes
	}
	return int64(float64(f.Bytes) * float64(memory) / float64(f.Memory))
}

// next returns the floor as a member should leave it. memory is the smallest voter's limit.
func (f floor) next(member string, used, memory int64) floor {
	needed := used + used/3 // this stays below the warning at 80%
	if i := slices.Index(f.Awaited, member); i >= 0 {
		f = floor{Bytes: max(f.on(memory), needed), Memory: memory, Awaited: slices.Delete(slices.Clone(f.Awaited), i, i+1)}
	}
	if needed <= defaultQuota(memory) {
		f.Bytes, f.Memory = 0, 0
	}
	return f
}

func smallestMemory(offers []Offer) int64 {
	least := int64(math.MaxInt64)
	for _, o := range offers {
		least = min(least, o.Memory)
	}
	return least
}

// checkJoiner returns an error if a control plane is too small for the data. A control plane that is about as large as the smallest voter
// is always accepted, so that a cluster over its quota can replace a member. So is any control plane if no voter has published an offer.
func checkJoiner(joiner Offer, voters []Offer, used int64) error {
	smallest := smallestMemory(voters)
	largeEnough := used <= defaultQuota(joiner.Memory) || joiner.Memory >= smallest-smallest/10
	if len(voters) == 0 || joiner.Bytes != 0 || largeEnough {
		return nil
	}
	// An offer has Go's soft limit, which the command line sets to seven eighths of the memory that the operator provides.
	soft := min(smallest, 4*used+fixedMemory)>>20 + 1
	return fmt.Errorf("a usable memory of %d MiB is too small for the cluster's %d MiB of data: give the new control plane %d MiB in its "+
		"cgroup or machine (and %d MiB in GOMEMLIMIT, if that is set), delete objects, or set its Config.StorageQuota",
		joiner.Memory>>20, used>>20, soft*8/7+1, soft)
}
