package agentapi

import (
	"slices"
	"strings"
)

// Level counts the changes of the API that every member must support before anything may depend on them. Release 81e41234 has level 0.
// Unlike the version of the store's formats, it commits the cluster to nothing, so a member can be rolled back until a feature is used.
type Level int

// A release that adds such a feature adds a level, and makes it the current one.
const (
	UnitTermsLevel Level = 1 // timeouts, retries, devices and predecessors of units
	ServingLevel   Level = 2 // the additions to units, sets and tunnels since release 2ca0ad0b
	RestartLevel   Level = 3 // the additions of release 8f0d9d3b, beginning with proposed restarts
	SliceLevel     Level = 4 // since release 8f0d9d3b, beginning with the EndpointSlice that lists all members

	CurrentLevel = SliceLevel
)

// FeaturesAnnotation is on an agent's object, and holds State.Features, separated by commas.
const FeaturesAnnotation = "agent.keelson.dev/features"

// The features of agents. An agent of release 81e41234 has none.
const (
	TimeoutFeature = "timeout"
	DevicesFeature = "devices"
	DataFeature    = "data"
	PortsFeature   = "ports"
	SleepFeature   = "sleep"
	PeersFeature   = "peers"
	StayFeature    = "stay"  // it follows a claim that turns Move into Stay
	ProofFeature   = "proof" // it sets ExtendedStatus.Proven

	RestartFeature = "restart" // it follows RestartAnnotation

	PrivatePortsFeature = "private-ports"
	TokensFeature       = "tokens"

	// MetricsFeature means that it serves MetricsSubresource.
	MetricsFeature = "metrics"

	// TunnelsFeature means that it keeps tunnels to several members, and knows StaleHeader and QuorumPath.
	TunnelsFeature = "tunnels"

	// DrainFeature means that it drains a unit before a planned stop, and knows DialSetParameter and ConnectionsPath.
	DrainFeature = "drain"

	// DataSizesFeature means that it serves DataSizesPath.
	DataSizesFeature = "data-sizes"

	// DataTransferFeature means that it follows DataResponse.Transfer.
	DataTransferFeature = "data-transfer"

	// DataArchiveFeature means that it serves ArchiveSubresource.
	DataArchiveFeature = "data-archive"

	// DataRecoveryFeature means that it follows ArchiveRequest.ListRestored and TakeRestored.
	DataRecoveryFeature = "data-recovery"
)

// Features returns the features that every agent of this release has.
func Features() []string {
	return []string{
		TimeoutFeature, DevicesFeature, DataFeature, PortsFeature, SleepFeature, PeersFeature, StayFeature, TunnelsFeature,
		PrivatePortsFeature, ProofFeature, MetricsFeature, RestartFeature,
		DrainFeature,
		TokensFeature,
		DataSizesFeature,
		DataTransferFeature,
		DataArchiveFeature,
		DataRecoveryFeature,
	}
}

// PrepareFeature returns the feature of an agent whose runner of a resource has a step that prepares units.
func PrepareFeature(resource string) string { return "prepare:" + resource }

// HasFeature reports whether the annotations of an agent's object list a feature.
func HasFeature(annotations map[string]string, feature string) bool {
	return slices.Contains(FeaturesOf(annotations), feature)
}

// FeaturesOf returns the features in the annotations of an agent's object.
func FeaturesOf(annotations map[string]string) []string {
	return strings.Split(annotations[FeaturesAnnotation], ",")
}
