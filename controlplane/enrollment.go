package controlplane

import (
	"context"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// LimitedAgentToken is like AgentToken, but can restrict the token to one name or a number of machines, or grant them reserved labels.
func (c *ControlPlane) LimitedAgentToken(ctx context.Context, k *kind.Kind, valid time.Duration, limits agent.TokenLimits) (string, error) {
	return coreOf(c).AgentToken(ctx, k, valid, agentapi.TokenLimits(limits))
}

// HeldEnrollments returns the enrollments that Agents.Enroll holds, oldest first.
func (c *ControlPlane) HeldEnrollments(ctx context.Context) ([]agent.HeldEnrollment, error) {
	return coreOf(c).HeldEnrollments(ctx)
}

// DecideEnrollment admits or denies the held enrollment with an ID, or returns a NotFound error. Admitting fails if the machine's token
// has expired or is used up, or if a live agent has the name.
func (c *ControlPlane) DecideEnrollment(ctx context.Context, id string, d agent.Decision) error {
	return coreOf(c).DecideEnrollment(ctx, id, d)
}
