package agentapi

import (
	"time"

	"k8s.io/apimachinery/pkg/types"
)

// FailedLogSubresource of a set responds with a FailedLog, or with NotFound if there is none, as a member of release 8f0d9d3b does. It
// takes the parameters tailBytes and timestamps of a unit's log.
const FailedLogSubresource = "keelson-failed-log"

// FailedLog is the end of the last run that has failed in a set. Its unit may no longer exist.
type FailedLog struct {
	Unit    string    `json:"unit"`
	UID     types.UID `json:"uid"`
	SavedAt time.Time `json:"savedAt"`
	Text    []byte    `json:"text"`
}
