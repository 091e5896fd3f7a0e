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

// ClaimTarget is the patch of a unit that a claim permits.
type ClaimTarget struct{ User, Group, Resource, Namespace, Name string }

type claim struct {
	label  string
	target ClaimTarget
}

// WithClaim marks the write with which the control plane carries out a user's claim. label is the value of ClaimLabel.
func WithClaim(ctx context.Context, label string, target ClaimTarget) context.Context {
	return context.WithValue(ctx, claimKey{}, claim{label: label, target: target})
}

// ClaimOf returns the label of WithClaim, or "".
func ClaimOf(ctx context.Context) string {
	c, _ := ctx.Value(claimKey{}).(claim)
	return c.label
}

// IsClaimOf reports whether a context carries out a claim with a target. Admission passes it on to requests for other objects.
func IsClaimOf(ctx context.Context, target ClaimTarget) bool {
	c, ok := ctx.Value(claimKey{}).(claim)
	return ok && c.target == target
}
