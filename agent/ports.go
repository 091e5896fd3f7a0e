package agent

// Port is a named port of a unit.
type Port struct {
	// Name is unique in the unit, and a DNS label.
	Name string

	// UDP is set for a UDP port. Otherwise it is a TCP port.
	UDP bool
}
