package agentapi

import (
	"encoding/json"
	"errors"
	"time"
)

// DisplacedCondition is on a certificate request that is denied for a Displacement, and has that as its message, in JSON.
const DisplacedCondition = "Displaced"

// Displacement is the denial of an agent whose name another machine has taken. With an expired certificate, the agent can read nothing
// else.
type Displacement struct {
	Message string `json:"-"`

	// Replaced means that the other machine has enrolled under the name. Otherwise it is live, and has renewed a copy of the certificate.
	Replaced bool          `json:"replaced,omitempty"`
	Timeout  time.Duration `json:"timeout,omitempty"` // of that machine, unless Replaced
}

func (d *Displacement) Error() string { return d.Message }

// ReadDenial returns the error with a denial's message. displaced is the message of its DisplacedCondition, or "".
func ReadDenial(message, displaced string) error {
	d := &Displacement{Message: message}
	if json.Unmarshal([]byte(displaced), d) == nil {
		return d
	}
	return errors.New(message)
}
