package agentapi

import (
	"strings"

	"k8s.io/apimachinery/pkg/types"
)

// ReplacesAnnotation is on a unit that its set has created to be prepared while its predecessor runs. It holds AGENT/UID of the
// predecessor. Any user who can write the unit can set it, so it is a request, which the scheduler verifies.
const ReplacesAnnotation = "agent.keelson.dev/replaces"

// Predecessor is the value of ReplacesAnnotation. The zero value means none.
type Predecessor struct {
	Agent string
	UID   types.UID
}

// PredecessorOf reads the annotations of a unit. It returns the zero value for a malformed one.
func PredecessorOf(annotations map[string]string) Predecessor {
	name, uid, _ := strings.Cut(annotations[ReplacesAnnotation], "/")
	if name == "" || uid == "" {
		return Predecessor{}
	}
	return Predecessor{Agent: name, UID: types.UID(uid)}
}

// String returns the value of the annotation.
func (p Predecessor) String() string { return p.Agent + "/" + string(p.UID) }
