package placement

import "maps"

// Unit is the hidden part of scheduler.Traits. The zero value is that of a pod.
type Unit struct {
	// Devices has the IDs that the unit holds, by resource.
	// Hidden: it only saves a filter from reading each unit's status again. An application's plugin reads Unit.Object.
	Devices map[string][]string

	// Kin is the key under which Target.Census counts the unit.
	// Hidden: it describes the sets of agents. An application's plugin compares the objects of Target.Units.
	Kin

	// Spread keeps the unit apart from those that have the same Group, which is empty if it has no Spread.
	// Hidden: it only saves a call of the application's Needs. A workload uses its pods' topologySpreadConstraints, or Unit.Object.
	Spread []Spread

	// Data is what Target.Absent adds up.
	// Hidden: it describes the lasting data of agents. An application's plugin reads Unit.Object.
	Data Data
}

// Data is the lasting data of a unit.
type Data struct {
	Keep      bool
	Target    string           // the target that holds it, or empty
	Resources map[string]int64 // that the unit needs when it runs; read-only
}

// Demand is the total request of some units.
type Demand struct {
	Units     int64
	Resources map[string]int64
}

// Clone returns a copy that Add may change.
func (d Demand) Clone() Demand {
	resources := make(map[string]int64, len(d.Resources))
	maps.Copy(resources, d.Resources)
	return Demand{Units: d.Units, Resources: resources}
}

// Add counts n units with the same resources. n may be negative.
func (d *Demand) Add(resources map[string]int64, n int64) {
	d.Units += n
	for name, amount := range resources {
		d.Resources[name] += n * amount
		if d.Resources[name] == 0 {
			delete(d.Resources, name)
		}
	}
}

// Spread is agent.Spread.
type Spread struct {
	Label string
	Max   int
}

// Target is the hidden part of scheduler.Target. The scheduler maintains it, and it is read-only for plugins.
type Target struct {
	// Absent has the units that are not bound, and whose data is on the target.
	// Hidden: it is an index for one score. An application's plugin is scheduler.Informed, and indexes the units in its informer.
	Absent Demand

	// Census counts the units that are on the target.
	// Hidden: it is an index. An application's plugin counts Target.Units, and its scheduler.Grouping caches the result.
	Census Census
}
