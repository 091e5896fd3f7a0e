// Package etcd runs etcd's server in a process of bench.
package etcd

import (
	"context"

	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"
)

// Start starts a member, and returns once it is serving. It raises the configuration's quota, and disables logging.
func Start(ctx context.Context, cfg *embed.Config) (*embed.Etcd, error) {
	cfg.QuotaBackendBytes = 8 << 30 // with the default of 2 GiB, a long run runs out of space
	cfg.ZapLoggerBuilder = embed.NewZapLoggerBuilder(zap.NewNop())
	member, err := embed.StartEtcd(cfg)
	if err != nil {
		return nil, err
	}
	select {
	case <-member.Server.ReadyNotify():
	case err = <-member.Err():
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		member.Close()
		return nil, err
	}
	return member, nil
}
