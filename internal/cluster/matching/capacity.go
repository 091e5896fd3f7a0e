package matching

import (
	"maps"
	"slices"

	"github.com/keelson-dev/keelson/agent"
)

// Capacity returns the amounts of an offer, including the number of its devices. The caller must not change them.
func Capacity(offer *agent.Offer) agent.Resources {
	if len(offer.Devices) == 0 {
		return offer.Resources
	}
	all := agent.Resources{}
	maps.Copy(all, offer.Resources)
	for name, ids := range offer.Devices {
		if len(ids) > 0 {
			all[name] = int64(len(ids))
		}
	}
	return all
}

// Withdrawn returns how many of the devices that a unit holds of a resource are no longer offered. That part of its request takes nothing
// from the capacity. If no IDs are offered, the resource is counted, and the whole request does.
func Withdrawn(offered, held []string) (n int64) {
	if len(offered) == 0 {
		return 0
	}
	for _, id := range held {
		if !slices.Contains(offered, id) {
			n++
		}
	}
	return n
}

// NeedsDevices reports whether a unit requests a resource of which an agent offers IDs.
func NeedsDevices(offer *agent.Offer, needs *agent.Needs) bool {
	for name, ids := range offer.Devices {
		if len(ids) > 0 && needs.Resources[name] > 0 {
			return true
		}
	}
	return false
}

// Holding is what a bound unit holds of an agent.
type Holding struct {
	Resources agent.Resources
	Devices   map[string][]string // a unit that was bound by count has none
}

// Fits reports whether an offer covers a request in addition to what other units hold.
func Fits(offer *agent.Offer, request agent.Resources, others []Holding) bool {
	capacity := Capacity(offer)
	for name, amount := range request {
		free := capacity[name]
		for _, other := range others {
			free -= other.Resources[name] - Withdrawn(offer.Devices[name], other.Devices[name])
		}
		if amount > 0 && amount > free {
			return false
		}
	}
	return true
}
