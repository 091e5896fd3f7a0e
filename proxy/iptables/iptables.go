package iptables

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/proxy"
	"github.com/keelson-dev/keelson/proxy/conntrack"
	"github.com/keelson-dev/keelson/proxy/internal/machine"
)

// ErrUnsupported is the sentinel for a machine that has no iptables, or does not let us use it.
var ErrUnsupported = errors.New("iptables is not usable on this machine")

// Config adjusts a dataplane. The zero Config works.
type Config struct {
	// PodCIDRs are the addresses of pods: connections to cluster IPs from elsewhere are masqueraded, so that answers
	// find their way back. None means that no connection to a cluster IP is. What pods send to node ports and other outside
	// addresses goes to any endpoint, whatever the policy for traffic from outside.
	PodCIDRs []netip.Prefix

	// PodInterface is the interface on which the traffic of this node's pods arrives, such as podnetwork.Bridge. It has
	// the effect of PodCIDRs for a node that does not know them. Empty means none.
	PodInterface string

	// Tables gives access to a family's tables; nil means the iptables and ip6tables programs.
	Tables func(v6 bool) (Tables, error)

	Logger *zap.Logger // nil means none
}

// Tables is what the dataplane needs of iptables for one family.
type Tables interface {
	// Chains lists the chains of a table.
	Chains(table string) ([]string, error)
	// Restore runs iptables-restore --noflush on a text, whole or, for each table in it, not at all.
	Restore(ctx context.Context, text string) error
	// EnsureFirst puts a jump at the head of a chain unless the chain has it; Forget takes it out of there.
	EnsureFirst(table, chain, jumpTo string) error
	Forget(table, chain, jumpTo string) error
}

// finder is Tables that can say whether a jump is there.
type finder interface {
	Has(table, chain, jumpTo string) (bool, error)
}

// Dataplane keeps rules in iptables. Create it with [New].
type Dataplane struct {
	cfg   Config
	apply chan struct{} // held (by its one token) by who uses families

	families [2]*side       // IPv4, IPv6; IPv6 is nil until it is needed
	machine  *machine.Setup // nil with Config.Tables
	flows    proxy.Flows
	stale    machine.StaleFlows
}

// side is one family.
type side struct {
	tables Tables
	text   string               // what was restored last; empty when that is not known
	chains map[string]bool      // of table nat
	taken  map[string]proxy.Key // by what packets are matched
}

// updated stands for a text that was changed since.
const updated = "updated"

var (
	_ proxy.Dataplane = (*Dataplane)(nil)
	_ proxy.Updater   = (*Dataplane)(nil)
	_ proxy.Verifier  = (*Dataplane)(nil)
)

// New makes a dataplane. It changes nothing before the first Apply. A machine without iptables is ErrUnsupported.
func New(cfg Config) (*Dataplane, error) {
	for _, p := range cfg.PodCIDRs {
		if !p.IsValid() {
			return nil, errors.New("iptables.Config.PodCIDRs: an invalid prefix; want such as 10.244.0.0/16")
		}
	}
	if err := machine.CheckInterface(cfg.PodInterface); err != nil {
		return nil, fmt.Errorf("iptables.Config.PodInterface: %w", err)
	}
	if cfg.Logger == nil {
		cfg.Logger = zap.NewNop()
	}
	d := &Dataplane{cfg: cfg, apply: make(chan struct{}, 1), stale: machine.StaleFlows{Logger: cfg.Logger}}
	if cfg.Tables == nil {
		d.cfg.Tables, d.stale.Forget, d.machine = open, conntrack.Forget, machine.NewSetup(cfg.Logger)
	}
	tables, err := d.cfg.Tables(false)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnsupported, err)
	}
	d.families[0] = &side{tables: tables}
	return d, nil
}

// Apply carries a table out, each family by one run of iptables-restore.
func (d *Dataplane) Apply(ctx context.Context, t proxy.Table) error {
	if err := d.lock(ctx); err != nil {
		return err
	}
	defer d.unlock()
	t, invalid := machine.Normalize(t)
	errs := []error{invalid}
	for i, v6 := range []bool{false, true} {
		rs := render(t, v6, &d.cfg)
		errs = append(errs, rs.errs...)
		if d.families[i] == nil {
			if !slices.ContainsFunc(t.Rules, func(r proxy.Rule) bool { return r.IPv6 == v6 }) {
				continue
			}
			tables, err := d.cfg.Tables(v6)
			if err != nil {
				for _, r := range t.Rules {
					if r.IPv6 == v6 {
						errs = append(errs, &proxy.RuleError{Rule: r.Name, Err: fmt.Errorf("%w: %w", ErrUnsupported, err)})
					}
				}
				continue
			}
			d.families[i] = &side{tables: tables}
		}
		if err := d.families[i].restore(ctx, rs); err != nil {
			errs = append(errs, fmt.Errorf("iptables: %w", err))
		}
	}
	d.machine.Prepare(t.Rules)
	d.stale.Delete(d.flows.Apply(t))
	return errors.Join(errs...)
}

func (s *side) restore(ctx context.Context, rs *ruleset) error {
	if s.text != "" && s.text == rs.text(nil) {
		return nil
	}
	first := s.text == ""
	if first {
		all, err := s.tables.Chains("nat")
		if err != nil {
			return err
		}
		s.chains = map[string]bool{}
		for _, c := range all {
			if strings.HasPrefix(c, prefix) {
				s.chains[c] = true
			}
		}
	}
	var stale []string
	for c := range s.chains {
		if _, ok := rs.nat[c]; !ok {
			stale = append(stale, c)
		}
	}
	slices.Sort(stale)
	s.text = ""
	if err := s.tables.Restore(ctx, rs.text(stale)); err != nil {
		return err
	}
	if first {
		for _, j := range jumps() {
			if err := s.tables.EnsureFirst(j.table, j.chain, j.to); err != nil {
				return fmt.Errorf("jump from %s/%s to %s: %w", j.table, j.chain, j.to, err)
			}
		}
	}
	s.text, s.chains, s.taken = rs.text(nil), map[string]bool{}, rs.taken
	for _, c := range rs.chains {
		s.chains[c] = true
	}
	return nil
}

// Update writes the changes alone, each family by one run of iptables-restore.
func (d *Dataplane) Update(ctx context.Context, c proxy.Changes) error {
	if err := d.lock(ctx); err != nil {
		return err
	}
	defer d.unlock()
	before, after, invalid := machine.Tables(c)
	errs := []error{invalid}
	for i, v6 := range []bool{false, true} {
		old, now := render(before, v6, &d.cfg), render(after, v6, &d.cfg)
		errs = append(errs, now.errs...)
		if err := d.families[i].update(ctx, old, now); err != nil {
			return fmt.Errorf("iptables: %w", err)
		}
	}
	d.machine.Prepare(after.Rules)
	d.stale.Delete(d.flows.Update(proxy.Changes{Removed: before.Rules, Added: after.Rules}))
	return errors.Join(errs...)
}

func (s *side) update(ctx context.Context, old, now *ruleset) error {
	text := difference(old, now)
	if text == "" {
		return nil
	}
	if s == nil || s.text == "" {
		return errors.New("an update without the rules that it changes")
	}
	for match, key := range old.taken {
		if s.taken[match] != key {
			return fmt.Errorf("%s belonged to another service port", match)
		}
	}
	for match := range now.taken {
		_, taken := s.taken[match]
		if _, before := old.taken[match]; taken && !before {
			return fmt.Errorf("%s belongs to another service port already", match)
		}
	}
	s.text = ""
	if err := s.tables.Restore(ctx, text); err != nil {
		return err
	}
	for match := range old.taken {
		delete(s.taken, match)
	}
	maps.Copy(s.taken, now.taken)
	for _, c := range old.chains {
		delete(s.chains, c)
	}
	for _, c := range now.chains {
		s.chains[c] = true
	}
	s.text = updated
	return nil
}

// Verify looks whether the jumps to the dataplane's chains are there: they are not after iptables -F, or when a firewall that
// starts put its own rules in place of all others.
func (d *Dataplane) Verify(ctx context.Context) error {
	if err := d.lock(ctx); err != nil {
		return err
	}
	defer d.unlock()
	d.stale.Delete(nil) // retries an earlier failure
	for _, s := range d.families {
		if s == nil || s.text == "" {
			continue
		}
		f, ok := s.tables.(finder)
		if !ok {
			continue
		}
		for _, j := range jumps() {
			there, err := f.Has(j.table, j.chain, j.to)
			if err == nil && there {
				continue
			}
			s.text = ""
			if err != nil {
				return fmt.Errorf("iptables: look for the jump from %s/%s to %s: %w", j.table, j.chain, j.to, err)
			}
			return fmt.Errorf("iptables: the jump from %s/%s to %s is gone", j.table, j.chain, j.to)
		}
	}
	return nil
}

// Remove takes all rules and chains away. Apply after it begins anew.
func (d *Dataplane) Remove(ctx context.Context) error {
	if err := d.lock(ctx); err != nil {
		return err
	}
	defer d.unlock()
	var errs []error
	for _, s := range d.families {
		if s != nil {
			errs = append(errs, s.remove(ctx))
		}
	}
	return errors.Join(errs...)
}

func (s *side) remove(ctx context.Context) error {
	s.text = ""
	for _, j := range jumps() {
		if err := s.tables.Forget(j.table, j.chain, j.to); err != nil {
			return fmt.Errorf("iptables: remove the jump from %s/%s: %w", j.table, j.chain, err)
		}
	}
	var b strings.Builder
	for _, table := range []string{"nat", "filter"} {
		all, err := s.tables.Chains(table)
		if err != nil {
			return fmt.Errorf("iptables: %w", err)
		}
		ours := slices.DeleteFunc(all, func(c string) bool { return !strings.HasPrefix(c, prefix) })
		fmt.Fprintf(&b, "*%s\n", table)
		for _, c := range ours {
			fmt.Fprintf(&b, ":%s - [0:0]\n", c)
		}
		for _, c := range ours {
			fmt.Fprintf(&b, "-X %s\n", c)
		}
		b.WriteString("COMMIT\n")
	}
	return s.tables.Restore(ctx, b.String())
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
