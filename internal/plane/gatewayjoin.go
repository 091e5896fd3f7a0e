package plane

import (
	"context"
	"fmt"
	"time"

	"github.com/keelson-dev/keelson/internal/plane/clusterpki"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
)

// GatewayToken creates a bootstrap token for gateways.
func (c *Core) GatewayToken(ctx context.Context, valid time.Duration) (string, error) {
	switch {
	case len(c.cfg.Agents) == 0:
		return "", fmt.Errorf("keelson: GatewayToken: %w: Config.Agents is empty, so a gateway has no units to reach", clusterpki.ErrInvalid)
	case valid < time.Second:
		return "", fmt.Errorf("keelson: GatewayToken: a token for %s: want how long gateways may join with it, such as time.Hour", valid)
	}
	if _, err := c.credentials(ctx); err != nil {
		return "", err
	}
	token, err := c.Objects.NewToken(ctx, gatewayapi.TokenGroup, valid, nil)
	if err != nil {
		return "", fmt.Errorf("keelson: GatewayToken: %w", err)
	}
	return token, nil
}
