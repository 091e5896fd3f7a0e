package storetest

import (
	"context"
	"errors"
	"testing"

	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/store"
)

// Leader is the Opener of the leading member of a cluster of three, in memory.
func Leader(t *testing.T, cfg store.Config) (Store, error) { return openCluster(t, cfg, "a") }

// Follower is the Opener of a member of a cluster of three that does not lead.
func Follower(t *testing.T, cfg store.Config) (Store, error) { return openCluster(t, cfg, "b") }

// inCluster is a member that closes the others with itself.
type inCluster struct {
	Store
	close func() error
}

func (c *inCluster) Close() error { return c.close() }

// openCluster has member a begin, so that it leads and can restore a snapshot, and b and c join it.
func openCluster(t *testing.T, cfg store.Config, use string) (_ Store, err error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), clusterTimeout)
	defer cancel()
	c := &Cluster{t: t, network: newNetwork()}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.close())
		}
	}()
	peers := []store.Peer{c.Peer("a"), c.Peer("b"), c.Peer("c")}
	for i, p := range peers {
		if i > 0 {
			if err := c.Member("a").AddMember(ctx, p); err != nil {
				return nil, err
			}
			cfg.Restore = nil
		}
		cfg.Name, cfg.Peers, cfg.Join, cfg.MemoryDisk = p.Name, peers[:i+1], i > 0, &store.MemoryDisk{}
		if err := c.open(cfg); err != nil {
			return nil, err
		}
	}
	for membership, err := range c.Member("a").WatchMembership(ctx) {
		if err != nil {
			return nil, err
		}
		if len(membership.Voters) == len(peers) {
			break
		}
	}
	if _, err := c.Member(use).Revision(ctx); err != nil {
		return nil, err
	}
	return &inCluster{c.Member(use), c.close}, nil
}

// Sole is the Opener of a member that has a name and no others: a cluster of one, which others could join.
func Sole(t *testing.T, cfg store.Config) (Store, error) {
	t.Helper()
	cfg.Name, cfg.Peers = "a", []store.Peer{{Name: "a", Addr: "a"}}
	cfg.Listener, cfg.MemoryDisk = memnet.Listen("a"), &store.MemoryDisk{}
	return store.Open(t.Context(), cfg)
}
