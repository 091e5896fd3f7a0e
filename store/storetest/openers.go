package storetest

import (
	"context"
	"errors"
	"testing"

	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/store"
)

// Leader is the Opener for the leader of an in-memory cluster of three members.
func Leader(t *testing.T, cfg store.Config) (Store, error) { return openCluster(t, cfg, "a") }

// Follower is the Opener for a follower in a cluster of three members.
func Follower(t *testing.T, cfg store.Config) (Store, error) { return openCluster(t, cfg, "b") }

// inCluster is a member whose Close also closes the other members.
type inCluster struct {
	Store
	close func() error
}

func (c *inCluster) Close() error { return c.close() }

// openCluster starts member a first, so that it leads and can restore a snapshot, and then lets b and c join.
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

// Sole is the Opener for a named member without peers: a cluster of one, which others could join.
func Sole(t *testing.T, cfg store.Config) (Store, error) {
	t.Helper()
	cfg.Name, cfg.Peers = "a", []store.Peer{{Name: "a", Addr: "a"}}
	cfg.Listener, cfg.MemoryDisk = memnet.Listen("a"), &store.MemoryDisk{}
	return store.Open(t.Context(), cfg)
}
