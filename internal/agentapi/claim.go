package agentapi

import (
	"context"
	"encoding/json"
	"time"
)

// ClaimSubresource of a set takes a ClaimRequest, and responds with the claimed unit in its storage version.
const ClaimSubresource = "keelson-claim"

// NoFreeUnit is the type of the cause in the status of a claim that has found no unit.
const NoFreeUnit = "NoFreeUnit"

// MaxClaimWait is below the minute that the API server gives a write.
const MaxClaimWait = 50 * time.Second

// ClaimRequest is the body of a claim.
type ClaimRequest struct {
	ID    string          `json:"id,omitempty"`
	Wait  string          `json:"wait,omitempty"`  // such as "5s"
	Patch json.RawMessage `json:"patch,omitempty"` // a JSON merge patch of the unit
}

type claimKey struct{}

// WithClaim marks the write with which the control plane carries out a user's claim. label is the value of ClaimLabel.
func WithClaim(ctx context.Context, label string) context.Context {
	return context.WithValue(ctx, claimKey{}, label)
}

// ClaimOf returns the argument of WithClaim, or "".
func ClaimOf(ctx context.Context) string {
	label, _ := ctx.Value(claimKey{}).(string)
	return label
}
