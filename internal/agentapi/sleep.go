package agentapi

// The reasons of a unit that has Needs.SleepAfter.
const (
	// Asleep is reported by the agent with the phase Stopped, and stays while the unit sleeps.
	Asleep = "Asleep"

	// StoppingToSleep is the reason of a unit that is slow to stop for its sleep, while its phase is still Running.
	StoppingToSleep = "StoppingToSleep"

	// Waking is the reason from the connection that ends the sleep until the unit is bound.
	Waking = "Waking"
)

// GatewayGroup has the users that dial on behalf of many others.
const GatewayGroup = "keelson:gateways"
