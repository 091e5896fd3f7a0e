package controlplane

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/cluster/backup"
	"github.com/keelson-dev/keelson/internal/cluster/clusterpki"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/store"
)

// Run runs the control plane until ctx is canceled, and returns nil once everything has stopped. A ControlPlane runs once.
//
// It returns an error if a key or CA is missing, the API cannot listen, the store fails, this member is removed, or one of
// Config.Controllers fails. Nothing stored through the API makes it fail.
func (c *ControlPlane) Run(ctx context.Context) (err error) {
	if c.started.Swap(true) {
		return ErrAlreadyRun
	}
	defer func() {
		c.failure = err
		close(c.stopped)
	}()
	var undo []func() error // in the order of opening; undone in reverse
	defer func() {
		for i := len(undo) - 1; i >= 0; i-- {
			err = errors.Join(err, undo[i]())
		}
	}()
	undo = append(undo, c.ext.Close, c.closeSplitter)
	if err := c.openDir(); err != nil {
		return err
	}
	if err := c.loadMembership(ctx); err != nil {
		return endedBy(ctx, fmt.Errorf("keelson: %w", err))
	}
	if err := c.ext.BeforeStore(ctx); err != nil {
		return endedBy(ctx, fmt.Errorf("keelson: %w", err))
	}
	if c.plane.Store, err = c.openStore(ctx); err != nil {
		return endedBy(ctx, fmt.Errorf("keelson: open the store: %w", err))
	}
	undo = append(undo, c.plane.Store.Close)
	c.plane.AccountKeys = clusterpki.NewAccountKeys(c.plane.Store)
	close(c.opened)
	for _, step := range []func(context.Context) error{c.catchUp, c.ext.AfterStore, c.checkServiceCIDR} {
		if err := step(ctx); err != nil {
			return endedBy(ctx, fmt.Errorf("keelson: %w", err))
		}
	}
	if c.cfg.serves() {
		if err := c.listen(ctx); err != nil {
			return endedBy(ctx, fmt.Errorf("keelson: %w", err))
		}
		undo = append(undo, c.closeListener)
	}
	if c.plane.Server, err = apiserver.New(c.plane.Store, c.serverConfig()); err != nil {
		return fmt.Errorf("keelson: %w", err)
	}
	if c.plane.Store.Name() != "" {
		if err := c.serveMembers(); err != nil {
			return fmt.Errorf("keelson: %w", err)
		}
	}
	if len(c.cfg.Agents) > 0 {
		c.agents.Connect(c.plane.As("apiserver"), c.plane.Credentials.KubeletClientTLS())
	}
	return c.runAPI(ctx)
}

// runAPI runs the API server, and its clients within its lifetime.
func (c *ControlPlane) runAPI(ctx context.Context) error {
	components, err := c.ext.APIComponents()
	if err != nil {
		return fmt.Errorf("keelson: %w", err)
	}
	api := rungroup.New(context.WithoutCancel(ctx)) // stops after the clients, not with ctx
	if c.audit != nil {
		api.Go("audit log", c.audit.Run)
	}
	api.Go("API server", c.plane.Server.Run)
	if cr := c.plane.Credentials; cr != nil {
		api.Go("certificates", cr.Run)
	}
	for name, run := range components {
		api.Go(name, run)
	}
	if c.plane.Serves(kind.StorageVersionMigration.Kind().String()) {
		api.Go("migrations of other members", c.followMigrations)
	}
	front := rungroup.New(context.WithoutCancel(ctx)) // stops before the API server, which finishes the requests in flight
	if c.plane.Listener != nil {
		front.Go("HTTPS", func(ctx context.Context) error {
			err := c.serveHTTPS(ctx)
			if ctx.Err() == nil {
				api.Fail(fmt.Errorf("HTTPS: %w", err))
			}
			return nil
		})
	}
	err = c.runClients(ctx, api)
	_ = front.Stop() // its failure is the API server's
	return errors.Join(err, api.Stop())
}

func (c *ControlPlane) runClients(ctx context.Context, api *rungroup.Group) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(api.Context(), cancel) // a failed API server stops its clients
	if err := c.plane.Server.Ready(ctx); err != nil {
		return endedBy(ctx, err)
	}
	stopBootstrap := c.startBootstrap(ctx)
	defer func() { err = errors.Join(err, stopBootstrap()) }()
	if err := c.plane.Objects.Started(ctx); err != nil {
		return endedBy(ctx, fmt.Errorf("keelson: Admission rejects a built-in object: %w", err))
	}
	if err := c.newTerm(); err != nil {
		return fmt.Errorf("keelson: %w", err)
	}
	defer func() { err = errors.Join(err, c.ext.CloseParts()) }()
	if err := c.ext.OpenParts(); err != nil {
		return fmt.Errorf("keelson: %w", err)
	}
	if err := c.finishJoin(ctx); err != nil {
		return endedBy(ctx, fmt.Errorf("keelson: Join: %w", err))
	}
	if ctx.Err() == nil {
		close(c.ready)
	}
	controllers := rungroup.New(context.WithoutCancel(ctx)) // stop after the nodes, whose last reports they handle
	controllers.Go("controllers", c.runTerms)
	if c.cfg.Backups.Dir != "" {
		controllers.Go("backups", c.runBackups)
	}
	return errors.Join(c.ext.RunParts(ctx, controllers), controllers.Stop())
}

// endedBy is nil when an error only says that ctx has ended.
func endedBy(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}

func (c *ControlPlane) openDir() (err error) {
	if c.cfg.DataDir == "" {
		return nil
	}
	if c.plane.Dir, err = filepath.Abs(c.cfg.DataDir); err == nil {
		err = files.MkdirAll(c.plane.Dir, 0o700)
	}
	if err != nil {
		return fmt.Errorf("keelson: DataDir: %w", err)
	}
	return nil
}

// How much history the store keeps. The API server remembers what it needs for lists in pages and for watches; who else reads the store
// are the API servers of other members, which may be behind. Ten minutes of it, the store's default, would be gigabytes on a busy cluster.
const (
	historyBytes       = 8 << 20
	memberHistoryBytes = 64 << 20
	historyRevisions   = 1000 // kept however old they are, so this bounds the memory of an idle cluster
)

func (c *ControlPlane) storeConfig() (store.Config, error) {
	cfg := store.Config{Keys: c.cfg.Keys, Logger: c.log.Named("store"), RetainBytes: historyBytes, RetainRevisions: historyRevisions, Metrics: c.plane.Metrics}
	if c.cfg.DataDir != "" {
		cfg.Dir = filepath.Join(c.plane.Dir, backup.StoreDir)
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
		cfg.RetainBytes = memberHistoryBytes
	}
	if c.cfg.Store == nil {
		return cfg, nil
	}
	own := cfg
	own.Peers = slices.Clone(cfg.Peers)
	c.cfg.Store(&cfg)
	if cfg.Dir != own.Dir || cfg.Restore != nil && (own.Dir != "" || own.Name != "") || (cfg.Keys == nil) != (own.Keys == nil) ||
		cfg.Name != own.Name || cfg.Join != own.Join || !slices.Equal(cfg.Peers, own.Peers) {
		return cfg, errors.New("Config.Store changes Dir, Restore, Keys, Name, Join or Peers: use DataDir, the function Restore, Keys, Join or Member")
	}
	return cfg, nil
}

func (c *ControlPlane) openStore(ctx context.Context) (*store.Store, error) {
	cfg, err := c.storeConfig()
	if err != nil {
		return nil, err
	}
	if c.cfg.DataDir == "" {
		return store.Open(ctx, cfg)
	}
	mark := filepath.Join(c.plane.Dir, backup.InitializedFile)
	_, unmarked := os.Lstat(mark)
	entries, _ := os.ReadDir(cfg.Dir)
	if _, err := os.Lstat(filepath.Join(c.plane.Dir, backup.RestoringDir)); err == nil && len(entries) == 0 {
		return nil, fmt.Errorf("%w: a restore into %s has not finished: if none is running, remove %s and %s from it and restore again",
			store.ErrCorrupt, c.plane.Dir, backup.RestoringDir, backup.KeysFile)
	}
	if unmarked == nil && len(entries) == 0 && !cfg.Join {
		return nil, fmt.Errorf("%w: %s is missing or empty, but this directory has held a cluster: mount it or restore a backup, "+
			"or remove %s to start an empty cluster", store.ErrCorrupt, cfg.Dir, mark)
	}
	var s *store.Store
	if c.cfg.Keys == nil {
		s, err = clusterpki.OpenStore(ctx, cfg, filepath.Join(c.plane.Dir, backup.KeysFile))
	} else {
		s, err = store.Open(ctx, cfg)
	}
	if err == nil && unmarked != nil {
		if err := files.ReplacePath(mark, nil, 0o600); err != nil { // a full disk must not prevent the start
			c.log.Warn("cannot mark the data directory as initialized", zap.Error(err))
		}
	}
	return s, err
}
