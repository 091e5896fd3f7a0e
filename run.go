package keelson

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	goruntime "runtime"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/hook"
	"github.com/keelson-dev/keelson/internal/clusterpki"
	"github.com/keelson-dev/keelson/internal/embeddednet"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/systemobjects"
	"github.com/keelson-dev/keelson/store"
)

// Run runs the cluster until ctx is canceled, and returns nil once everything has stopped.
//
// It returns an error if the Config is wrong, a key or CA is missing, the API cannot listen, the store fails, this
// member is removed, or one of Config.Controllers fails. Nothing stored through the API makes it fail, and neither does
// a node, the DNS server or the proxy: those are retried and reported by Health.
func (c *Cluster) Run(ctx context.Context) (err error) {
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
	remove, err := c.openDir()
	if err != nil {
		return err
	}
	undo = append(undo, remove)
	// Elsewhere than on Linux pods share one address, so there is nothing to reserve.
	reserve := c.cfg.EmbeddedNetwork && goruntime.GOOS == "linux"
	undo = append(undo, func() error { return c.plane.network.Close() })
	if reserve { // before the store, because this waits for the previous process to exit
		if c.plane.network, err = embeddednet.Reopen(ctx, c.cfg.DataDir); err != nil {
			return endedBy(ctx, fmt.Errorf("keelson: %w", err))
		}
	}
	if c.plane.store, err = c.openStore(ctx); err != nil {
		return endedBy(ctx, fmt.Errorf("keelson: open the store: %w", err))
	}
	undo = append(undo, c.plane.store.Close)
	if reserve && c.plane.network == nil {
		if c.plane.network, err = embeddednet.Reserve(ctx, c.cfg.DataDir, systemobjects.StoredServiceCIDR(ctx, c.plane.store)); err != nil {
			return endedBy(ctx, fmt.Errorf("keelson: %w", err))
		}
	}
	c.plane.keys = clusterpki.NewAccountKeys(c.plane.store)
	close(c.opened)
	if c.cfg.serves() {
		if err := c.listen(ctx); err != nil {
			return endedBy(ctx, fmt.Errorf("keelson: %w", err))
		}
		undo = append(undo, closeListener(c.plane.listener))
	}
	c.plane.hooks = hook.New(hook.Config{Resolve: c.serviceAddress, Dial: c.cfg.DialWebhook})
	undo = append(undo, func() error { c.plane.hooks.Close(); return nil })
	custom := crd.New(crd.Config{Hooks: c.plane.hooks, Own: c.kinds})
	if c.plane.server, err = apiserver.New(c.plane.store, c.serverConfig(custom)); err != nil {
		return fmt.Errorf("keelson: %w", err)
	}
	if c.plane.definitions, err = crd.NewController(c.as("apiserver"), custom, c.log.Named("definitions")); err != nil {
		return fmt.Errorf("keelson: %w", err)
	}
	if c.plane.usage, err = c.newUsage(); err != nil {
		return fmt.Errorf("keelson: %w", err)
	}
	if c.plane.listener != nil { // in-process clients do not see other servers
		if c.plane.aggregation, err = c.newAggregation(); err != nil {
			return fmt.Errorf("keelson: %w", err)
		}
	}
	return c.runPlane(ctx)
}

// runPlane runs the API server, and the parts that use it within its lifetime.
func (c *Cluster) runPlane(ctx context.Context) error {
	api := rungroup.New(context.WithoutCancel(ctx)) // ends when the parts have ended, not with ctx
	if c.audit != nil {
		api.Go("audit log", c.audit.Run)
	}
	api.Go("API server", c.plane.server.Run)
	api.Go("definitions of custom resources", c.plane.definitions.Run)
	api.Go("types of policies", c.checkPolicies)
	if c.cfg.Member != nil {
		api.Go("migrations of other members", c.followMigrations)
	}
	front := rungroup.New(context.WithoutCancel(ctx)) // ends before the API server, which answers what is under way
	if c.plane.listener != nil {
		front.Go("HTTPS", func(ctx context.Context) error {
			err := c.serveHTTPS(ctx)
			if ctx.Err() == nil {
				api.Fail(fmt.Errorf("HTTPS: %w", err))
			}
			return nil
		})
		api.Go("API aggregation", c.plane.aggregation.Run)
		api.Go("flow control", func(ctx context.Context) error { return c.plane.gate.Run(ctx, c.as("apiserver")) })
	}
	err := c.runParts(ctx, api)
	_ = front.Stop() // its failure is the API server's
	return errors.Join(err, api.Stop())
}

func (c *Cluster) runParts(ctx context.Context, api *rungroup.Group) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(api.Context(), cancel) // a failed API server ends the parts
	if err := c.plane.server.Ready(ctx); err != nil {
		return endedBy(ctx, err)
	}
	stopBootstrap := c.startBootstrap(ctx)
	defer func() { err = errors.Join(err, stopBootstrap()) }()
	if err := c.plane.objects.Started(ctx); err != nil {
		return endedBy(ctx, fmt.Errorf("keelson: Admission rejects a built-in object: %w", err))
	}
	p, err := c.newParts()
	if err != nil {
		return errors.Join(fmt.Errorf("keelson: %w", err), p.close())
	}
	if ctx.Err() == nil {
		close(c.ready)
	}
	return errors.Join(p.run(ctx), p.close())
}

// endedBy is nil when an error only says that ctx has ended.
func endedBy(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// openDir makes the cluster's directory. The function that it returns removes a temporary one.
func (c *Cluster) openDir() (func() error, error) {
	nothing := func() error { return nil }
	if c.cfg.DataDir != "" {
		dir, err := filepath.Abs(c.cfg.DataDir)
		if err == nil {
			err = files.MkdirAll(dir, 0o700)
		}
		c.dir = dir
		if err != nil {
			return nil, fmt.Errorf("keelson: DataDir: %w", err)
		}
		return nothing, nil
	}
	if len(c.cfg.Nodes) == 0 && !c.cfg.EmbeddedNetwork {
		return nothing, nil // nothing is ever written; a node that comes later brings a directory of its own
	}
	dir, err := os.MkdirTemp("", "keelson-")
	if err != nil {
		return nil, fmt.Errorf("keelson: a temporary directory for nodes: %w", err)
	}
	c.dir = dir
	return func() error { return files.RemoveAll(dir) }, nil
}

// How much history the store keeps. The API server remembers what it needs for lists in pages and for watches; who else reads the store
// are the API servers of other members, which may be behind. Ten minutes of it, the store's default, would be gigabytes on a busy cluster.
const (
	historyBytes       = 8 << 20
	memberHistoryBytes = 64 << 20
	historyRevisions   = 1000 // kept however old they are, so this bounds the memory of an idle cluster
)

func (c *Cluster) openStore(ctx context.Context) (*store.Store, error) {
	cfg := store.Config{Keys: c.cfg.Keys, Logger: c.log.Named("store"), RetainBytes: historyBytes, RetainRevisions: historyRevisions, Metrics: c.cfg.Metrics}
	if c.cfg.DataDir != "" {
		cfg.Dir = filepath.Join(c.dir, "store")
	}
	if m := c.cfg.Member; m != nil {
		cfg.Name, cfg.Peers, cfg.Join, cfg.TLS = m.Name, m.Peers, m.Join, m.TLS
		cfg.RetainBytes = memberHistoryBytes
		cfg.Listener, cfg.Dial = m.Listener, m.Dial
		if cfg.Dir == "" {
			cfg.MemoryDisk = m.Disk
		}
	}
	if c.cfg.DataDir == "" {
		return store.Open(ctx, cfg)
	}
	mark := filepath.Join(c.dir, initializedFile)
	_, unmarked := os.Lstat(mark)
	if entries, _ := os.ReadDir(cfg.Dir); unmarked == nil && len(entries) == 0 && !cfg.Join {
		return nil, fmt.Errorf("%w: %s is missing or empty, but this directory has held a cluster: mount it or restore a backup, "+
			"or remove %s to start an empty cluster", store.ErrCorrupt, cfg.Dir, mark)
	}
	var s *store.Store
	var err error
	if c.cfg.Keys == nil {
		s, err = clusterpki.OpenStore(ctx, cfg, filepath.Join(c.dir, "keys"))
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

// initializedFile in DataDir tells a store that was lost from one that is yet to be created.
const initializedFile = "initialized"

// as is the client of one of the cluster's own parts.
func (c *Cluster) as(part string) client.Client { return c.plane.server.Client(authn.System(part)) }
