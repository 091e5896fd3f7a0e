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

// Taken returns how much a bound unit takes from the capacity of a resource, given the amount that it requests and the IDs that it
// holds. A device that is no longer offered takes nothing. If no IDs are offered, only the amount counts.
func Taken(offered, held []string, amount int64) int64 {
	if len(offered) == 0 {
		return amount
	}
	taken := max(amount, int64(len(held))) // the application's Needs may have changed with an upgrade
	for _, id := range held {
		if !slices.Contains(offered, id) {
			taken--
		}
	}
	return taken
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

// Holding is the resources that a bound unit holds on an agent.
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
			free -= Taken(offer.Devices[name], other.Devices[name], other.Resources[name])
		}
		if amount > 0 && amount > free {
			return false
		}
	}
	return true
}
