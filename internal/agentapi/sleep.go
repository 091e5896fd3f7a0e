package agentapi

// The reasons of a unit that has Needs.SleepAfter.
const (
	// Asleep is reported by the agent with the phase Stopped, and stays while the unit sleeps.
	Asleep = "Asleep"

	// Waking is the reason from the connection that ends the sleep until the unit is bound.
	Waking = "Waking"
)

// GatewayGroup has the users that dial on behalf of many others.
const GatewayGroup = "keelson:gateways"
