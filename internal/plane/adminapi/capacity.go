package adminapi

// Capacity holds the resources that the units of all namespaces request from one kind of machines.
type Capacity struct {
	Total    []Share            `json:"total,omitempty"`    // of the agents that take new units, if the caller may list them
	Machines map[string][]Share `json:"machines,omitempty"` // by name, for those that were named and that the caller may read
}

// Share is one resource. CPU is in cores.
type Share struct {
	Name      string  `json:"name"`
	Requested float64 `json:"requested"`
	Offered   float64 `json:"offered"`
}

// Shortage is a resource of which a machine has too little for a unit. Its Share is the machine's.
type Shortage struct {
	Share
	Wanted float64 `json:"wanted"`
}
