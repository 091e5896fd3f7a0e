package agentapi

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
)

const (
	// LimitedSuffix follows the TokenGroup of a token that has limits, or is subject to the application's decision. A member of a release
	// that knows neither denies the requests of that group.
	LimitedSuffix = "::limited"

	// LimitsKey and UsedKey are in the Secret of such a token, and hold its TokenLimits in JSON and its TokenUses.
	LimitsKey = "keelson-limits"
	UsedKey   = "keelson-used"

	maxUses  = 10_000 // each takes useBytes of the Secret
	useBytes = 16
)

// TokenLimits has the fields of agent.TokenLimits.
type TokenLimits struct {
	Name   string            `json:"name,omitempty"`
	Uses   int               `json:"uses,omitempty"`
	Labels map[string]string `json:"labels,omitempty"`
}

// LimitsOf reads the data of a token's Secret. A limit that this release does not know is an error.
func LimitsOf(data map[string][]byte) (limits TokenLimits, err error) {
	decoder := json.NewDecoder(bytes.NewReader(data[LimitsKey]))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&limits); err != nil {
		return TokenLimits{}, fmt.Errorf("%s: %w", LimitsKey, err)
	}
	return limits, nil
}

// IsZero reports whether there are no limits.
func (l TokenLimits) IsZero() bool { return l.Name == "" && l.Uses == 0 && len(l.Labels) == 0 }

// Validate reports whether a token for the agents of a resource can have the limits.
func (l TokenLimits) Validate(resource string) error {
	if l.Uses < 0 || l.Uses > maxUses {
		return fmt.Errorf("%d uses, want 1 to %d, or 0 for any number", l.Uses, maxUses)
	}
	if l.Name != "" {
		if err := (ID{Resource: resource, Name: l.Name}).Validate(); err != nil {
			return err
		}
	}
	return ValidateConferred(l.Labels)
}

// TokenUses has a digest of each agent that a token has admitted, so that an agent that asks again is not counted twice.
type TokenUses []byte

// Count returns the number of agents.
func (u TokenUses) Count() int { return len(u) / useBytes }

// With returns the uses including an agent's. It does not change u.
func (u TokenUses) With(id ID) TokenUses {
	sum := sha256.Sum256([]byte(id.Name + "/" + id.Origin()))
	for use := range slices.Chunk(u, useBytes) {
		if bytes.Equal(use, sum[:useBytes]) {
			return u
		}
	}
	return append(slices.Clip(u), sum[:useBytes]...)
}
