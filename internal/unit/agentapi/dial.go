package agentapi

import (
	"net/http"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/internal/conn/wellknown"
)

// GatewayGroup has the users that dial on behalf of many others.
const GatewayGroup = wellknown.GatewayGroup

// The parameters of a dial that release 2ca0ad0b ignores. Package duplex has the frames that belong to them.
const (
	// DialSetParameter names the set for which a gateway dials. The member passes it on, and both it and the agent reject such a dial
	// for a claimed unit.
	DialSetParameter = "set"

	// DialRepeatsParameter is "true" if the client repeats a dial that is rejected with DrainingCause, so that the member need not.
	DialRepeatsParameter = "repeats"
)

// The causes in the status of a failed dial.
const (
	// DrainingCause means that the unit finishes its connections before a planned stop.
	DrainingCause metav1.CauseType = "UnitDraining"

	// ClaimedCause means that a dial with DialSetParameter has reached a claimed unit.
	ClaimedCause metav1.CauseType = "UnitClaimed"

	// NoQuorumCause means that the member would need a quorum for this dial.
	NoQuorumCause metav1.CauseType = wellknown.NoQuorumCause
)

// ConnectionsPath is called like a subresource of any unit on an agent, but is not a subresource in the API. The response is a JSON object
// with the number of open dials and commands by UID, for those of the agent's units of that kind that have any.
const ConnectionsPath = "keelson-connections"

const refusalHeader = "Keelson-Refusal"

// RefuseDial writes an agent's rejection of a dial, with DrainingCause or ClaimedCause. Release 2ca0ad0b interprets it as a stopped unit.
func RefuseDial(w http.ResponseWriter, cause metav1.CauseType, message string) {
	w.Header().Set(refusalHeader, string(cause))
	http.Error(w, message, http.StatusConflict)
}

// RefusalDetails returns the cause in the header of a response from RefuseDial, or nil for any other response.
func RefusalDetails(h http.Header) *metav1.StatusDetails {
	cause := metav1.CauseType(h.Get(refusalHeader))
	if cause != DrainingCause && cause != ClaimedCause {
		return nil
	}
	return &metav1.StatusDetails{Causes: []metav1.StatusCause{{Type: cause}}}
}
