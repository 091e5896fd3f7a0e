package plane

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/plane/backup"
	"github.com/keelson-dev/keelson/internal/plane/clusterpki"
	"github.com/keelson-dev/keelson/internal/plane/membership"
	"github.com/keelson-dev/keelson/store"
)

// OpenDataDir creates DataDir and reads this control plane's membership from it. A new member asks the cluster to accept it,
// and a single control plane may restore a backup.
func (c *Core) OpenDataDir(ctx context.Context) (err error) {
	if c.cfg.DataDir == "" {
		return nil
	}
	if c.Dir, err = filepath.Abs(c.cfg.DataDir); err == nil {
		err = files.MkdirAll(c.Dir, 0o700)
	}
	if err != nil {
		return fmt.Errorf("DataDir: %w", err)
	}
	if err := c.checkRecovered(); err != nil {
		return err
	}
	if err := c.loadMembership(ctx); err != nil {
		return err
	}
	return c.restoreIfEmpty(ctx)
}

// OpenStore opens the store. A member waits until it has quorum and the cluster's data.
func (c *Core) OpenStore(ctx context.Context) (err error) {
	if c.Store, err = c.openStore(ctx); err != nil {
		return fmt.Errorf("open the store: %w", err)
	}
	c.Defer(c.Store.Close)
	if err := c.openBackups(ctx); err != nil {
		return err
	}
	c.AccountKeys = clusterpki.NewAccountKeys(c.Store)
	close(c.opened)
	if err := c.catchUp(ctx); err != nil {
		return err
	}
	if err := c.awaitQuorum(ctx); err != nil {
		return err
	}
	return membership.CheckFloor(ctx, c.Store)
}

// How much history the store keeps. The API server caches what it needs for paginated lists and watches, so only the API servers of
// other members, which may be behind, read it. Ten minutes, the store's default, would be gigabytes on a busy cluster.
const (
	historyBytes       = 8 << 20
	memberHistoryBytes = 64 << 20
	historyRevisions   = 1000 // kept however old they are, so this bounds the memory of an idle cluster
)

func (c *Core) storeConfig() (store.Config, error) {
	cfg := store.Config{Keys: c.cfg.Keys, Logger: c.log.Named("store"), RetainBytes: historyBytes, RetainRevisions: historyRevisions, Metrics: c.Metrics}
	if c.cfg.DataDir != "" {
		cfg.Dir = filepath.Join(c.Dir, backup.StoreDir)
	}
	if m := c.cfg.Member; m != nil {
		cfg.Name, cfg.Peers, cfg.Join, cfg.TLS = m.Name, m.Peers, m.Join, m.TLS
		cfg.Listener, cfg.Dial = m.Listener, m.Dial
		if cfg.Dir == "" {
			cfg.MemoryDisk = m.Disk
		}
	}
	if c.member != nil {
		if err := c.configureMember(&cfg); err != nil {
			return cfg, err
		}
	}
	if cfg.Name != "" {
		cfg.RetainBytes = min(memberHistoryBytes, max(historyBytes, c.offer.Memory/32))
	}
	if c.offer.Memory < 2<<30 { // A start reads the log since the last snapshot into memory, by default up to 256 MiB.
		cfg.SnapshotBytes = c.offer.Memory / 8
	}
	cfg.ClientURLs = []string{membership.AgentlessLevelURL()}
	if len(c.cfg.Agents) > 0 {
		cfg.ClientURLs = []string{membership.LevelURL()}
	}
	j := &c.cfg.Join
	listedAlone := j.Secret != "" && len(j.Servers) == 1
	asksNobody := listedAlone || (!j.joins() && j.Name == "")
	isFounder := c.cfg.Member == nil && c.cfg.DataDir != "" && asksNobody
	if isFounder { // see loadMembership
		cfg.ClientURLs = append(cfg.ClientURLs, membership.FounderURL)
	}
	cfg.ClientURLs = append(cfg.ClientURLs, c.kindsURL)
	if c.cfg.Store == nil {
		return cfg, nil
	}
	own := cfg
	own.Peers, cfg.ClientURLs = slices.Clone(cfg.Peers), nil
	c.cfg.Store(&cfg)
	cfg.ClientURLs = slices.Concat(cfg.ClientURLs, own.ClientURLs)
	if changesManagedFields(&cfg, &own) {
		return cfg, errors.New("Config.Store changes Dir, Restore, Keys, Name, Join or Peers: use DataDir, the function Restore, Keys, Join or Member")
	}
	return cfg, nil
}

// changesManagedFields reports whether cfg differs from own in a field that Config.Store must not set.
func changesManagedFields(cfg, own *store.Config) bool {
	return cfg.Dir != own.Dir || (cfg.Restore != nil && (own.Dir != "" || own.Name != "")) || (cfg.Keys == nil) != (own.Keys == nil) ||
		cfg.Name != own.Name || cfg.Join != own.Join || !slices.Equal(cfg.Peers, own.Peers)
}

func (c *Core) openStore(ctx context.Context) (*store.Store, error) {
	cfg, err := c.storeConfig()
	if err != nil {
		return nil, err
	}
	if cfg.QuotaBytes == 0 { // the API server enforces StorageQuota instead, and knows which writes a full cluster needs
		cfg.QuotaBytes = -1
	}
	if c.cfg.DataDir == "" {
		return store.Open(ctx, cfg)
	}
	mark := filepath.Join(c.Dir, backup.InitializedFile)
	_, unmarked := os.Lstat(mark)
	entries, _ := os.ReadDir(cfg.Dir)
	if _, err := os.Lstat(filepath.Join(c.Dir, backup.RestoringDir)); err == nil && len(entries) == 0 {
		return nil, fmt.Errorf("%w: a restore into %s has not finished: if none is running, remove %s and %s from it and restore again",
			store.ErrCorrupt, c.Dir, backup.RestoringDir, backup.KeysFile)
	}
	if unmarked == nil && len(entries) == 0 && !cfg.Join {
		return nil, fmt.Errorf("%w: %s is missing or empty, but this directory has held a cluster: mount it or restore a backup, "+
			"or remove %s to start an empty cluster", store.ErrCorrupt, cfg.Dir, mark)
	}
	var s *store.Store
	if c.cfg.Keys == nil {
		s, err = clusterpki.OpenStore(ctx, cfg, filepath.Join(c.Dir, backup.KeysFile))
	} else {
		s, err = store.Open(ctx, cfg)
	}
	if errors.Is(err, store.ErrConfig) && cfg.Name == "" && len(entries) > 0 {
		return nil, fmt.Errorf("%w; if this control plane was a member, put member.json back into %s, or set Config.Member again", err, c.Dir)
	}
	if err == nil && unmarked != nil {
		if err := files.ReplacePath(mark, nil, 0o600); err != nil { // a full disk must not prevent the start
			c.log.Warn("cannot mark the data directory as initialized", zap.Error(err))
		}
	}
	return s, err
}
