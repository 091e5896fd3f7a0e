package nftables

import (
	"context"
	"errors"
	"fmt"
	"net/netip"

	"go.uber.org/zap"
	"sigs.k8s.io/knftables"

	"github.com/keelson-dev/keelson/proxy"
	"github.com/keelson-dev/keelson/proxy/conntrack"
	"github.com/keelson-dev/keelson/proxy/internal/machine"
)

// Config adjusts a dataplane. The zero Config works.
type Config struct {
	// Table names the nftables table, which the dataplane owns; empty means keelson.
	Table string

	// PodCIDRs are the addresses of pods: connections to cluster IPs from elsewhere are masqueraded, so that answers
	// find their way back. None means that no connection to a cluster IP is. What pods send to node ports and other outside
	// addresses goes to any endpoint, whatever the policy for traffic from outside.
	PodCIDRs []netip.Prefix

	// PodInterface is the interface on which the traffic of this node's pods arrives, such as podnetwork.Bridge. It has
	// the effect of PodCIDRs for a node that does not know them. Empty means none.
	PodInterface string

	// NFT runs transactions; nil means the nft program. A *knftables.Fake of family inet works too.
	NFT knftables.Interface

	Logger *zap.Logger // nil means none
}

// fromPods returns alternative matches for packets that pods send.
func (c *Config) fromPods(f family) []string {
	var out []string
	if c.PodInterface != "" {
		out = append(out, `iifname "`+c.PodInterface+`"`)
	}
	for _, p := range c.PodCIDRs {
		if p.Addr().Is6() == f.v6 {
			out = append(out, f.ip+" saddr "+p.Masked().String())
		}
	}
	return out
}

// Dataplane keeps an nftables table. Create it with [New].
type Dataplane struct {
	cfg   Config
	nft   knftables.Interface
	apply chan struct{} // held (by its one token) by who uses applied

	applied *ruleset       // what the kernel has; nil when that is not known
	machine *machine.Setup // nil with Config.NFT
	flows   proxy.Flows
	stale   machine.StaleFlows
}

var (
	_ proxy.Dataplane = (*Dataplane)(nil)
	_ proxy.Updater   = (*Dataplane)(nil)
	_ proxy.Verifier  = (*Dataplane)(nil)
)

// New makes a dataplane. It changes nothing before the first Apply. A machine without nftables is ErrUnsupported.
func New(cfg Config) (*Dataplane, error) {
	if cfg.Table == "" {
		cfg.Table = "keelson"
	}
	for _, p := range cfg.PodCIDRs {
		if !p.IsValid() {
			return nil, errors.New("nftables.Config.PodCIDRs: an invalid prefix; want such as 10.244.0.0/16")
		}
	}
	if err := machine.CheckInterface(cfg.PodInterface); err != nil {
		return nil, fmt.Errorf("nftables.Config.PodInterface: %w", err)
	}
	if cfg.Logger == nil {
		cfg.Logger = zap.NewNop()
	}
	d := &Dataplane{cfg: cfg, nft: cfg.NFT, apply: make(chan struct{}, 1), stale: machine.StaleFlows{Logger: cfg.Logger}}
	if d.nft == nil {
		var err error
		if d.nft, err = knftables.New(knftables.InetFamily, cfg.Table); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrUnsupported, err)
		}
		d.stale.Forget, d.machine = conntrack.Forget, machine.NewSetup(cfg.Logger)
	}
	return d, nil
}

// Apply carries a table out in one transaction.
func (d *Dataplane) Apply(ctx context.Context, t proxy.Table) error {
	if err := d.lock(ctx); err != nil {
		return err
	}
	defer d.unlock()
	t, invalid := machine.Normalize(t)
	now, errs := render(t, d.cfg)
	tx := d.nft.NewTransaction()
	transaction(tx, d.applied, now)
	err := error(nil)
	if tx.NumOperations() > 0 {
		err = d.nft.Run(ctx, tx)
	}
	if err != nil && d.applied != nil && ctx.Err() == nil {
		// Somebody else changed the table, or it is gone: put the whole of it there.
		d.cfg.Logger.Warn("the table is not as it was left, replacing it", zap.Error(err))
		tx = d.nft.NewTransaction()
		transaction(tx, nil, now)
		err = d.nft.Run(ctx, tx)
	}
	if err != nil {
		d.applied = nil
		return fmt.Errorf("nftables: %w", err)
	}
	d.applied = now
	d.machine.Prepare(t.Rules)
	d.stale.Delete(d.flows.Apply(t))
	return errors.Join(append(errs, invalid)...)
}

// Update writes the changes in one transaction.
func (d *Dataplane) Update(ctx context.Context, c proxy.Changes) error {
	if err := d.lock(ctx); err != nil {
		return err
	}
	defer d.unlock()
	if d.applied == nil {
		return errors.New("nftables: an update without the table that it changes")
	}
	before, after, invalid := machine.Tables(c)
	old, _ := render(before, d.cfg)
	now, errs := render(after, d.cfg)
	if err := d.applied.replace(old, now); err != nil {
		return fmt.Errorf("nftables: %w", err)
	}
	tx := d.nft.NewTransaction()
	if transaction(tx, old, now); tx.NumOperations() > 0 {
		if err := d.nft.Run(ctx, tx); err != nil {
			d.applied = nil
			return fmt.Errorf("nftables: %w", err)
		}
	}
	d.machine.Prepare(after.Rules)
	d.stale.Delete(d.flows.Update(proxy.Changes{Removed: before.Rules, Added: after.Rules}))
	return errors.Join(append(errs, invalid)...)
}

// Verify looks whether the chain through which every packet comes has its rules: it has not after a flush of the ruleset or of
// the table.
func (d *Dataplane) Verify(ctx context.Context) error {
	if err := d.lock(ctx); err != nil {
		return err
	}
	defer d.unlock()
	d.stale.Delete(nil) // retries an earlier failure
	if d.applied == nil {
		return nil
	}
	rules, err := d.nft.ListRules(ctx, chainServices)
	if err == nil && len(rules) != len(d.applied.chains[chainServices]) {
		err = fmt.Errorf("the chain %s has %d rules, not %d", chainServices, len(rules), len(d.applied.chains[chainServices]))
	}
	if err != nil && ctx.Err() == nil {
		d.applied = nil
	}
	if err != nil {
		return fmt.Errorf("nftables: the table %s is not as it was left: %w", d.cfg.Table, err)
	}
	return nil
}

// Remove deletes the table, and all rules with it. Apply after it begins anew.
func (d *Dataplane) Remove(ctx context.Context) error {
	if err := d.lock(ctx); err != nil {
		return err
	}
	defer d.unlock()
	d.applied = nil
	tx := d.nft.NewTransaction()
	tx.Add(&knftables.Table{}) // so that deleting it is no error when it is not there
	tx.Delete(&knftables.Table{})
	if err := d.nft.Run(ctx, tx); err != nil {
		return fmt.Errorf("nftables: remove the table %s: %w", d.cfg.Table, err)
	}
	return nil
}

// Close does nothing: the kernel keeps the rules. See Remove.
func (d *Dataplane) Close() error { return nil }

func (d *Dataplane) lock(ctx context.Context) error {
	select {
	case d.apply <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (d *Dataplane) unlock() { <-d.apply }
