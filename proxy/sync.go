package proxy

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/internal/collection/ordered"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// loop applies tables until ctx is done.
func (p *Proxy) loop(ctx context.Context) {
	retry := time.NewTimer(0)
	defer retry.Stop()
	verifier, ok := p.dp.(Verifier)
	var verify <-chan time.Time
	if ok {
		t := time.NewTicker(verifyPeriod)
		defer t.Stop()
		verify = t.C
	}
	for {
		select {
		case <-ctx.Done():
			return
		case <-p.wake:
		case <-retry.C: // also the first time
		case <-verify:
			err := verifier.Verify(ctx)
			if err == nil || ctx.Err() != nil {
				continue
			}
			p.cfg.Logger.Warn("restoring rules that were removed", zap.Error(err))
			p.whole = true
			p.mu.Lock()
			p.behind()
			p.mu.Unlock()
		}
		retry.Stop()
		if !p.sync(ctx) {
			retry.Reset(time.Until(p.retryAt))
		}
		if !rungroup.Sleep(ctx, p.cfg.MinSyncPeriod) {
			return
		}
	}
}

// sync applies the current table, and reports whether all of it was applied.
func (p *Proxy) sync(ctx context.Context) bool {
	synced := p.metrics.beginSync()
	// The order matters: changes up to these revisions are already in dirty, and dirty Services are read afterwards.
	revision := min(p.services.Told(), p.slices.Told())
	p.mu.Lock()
	dirty := p.dirty
	p.dirty = map[types.NamespacedName]struct{}{}
	p.mu.Unlock()
	var before, after Table
	for name := range dirty {
		was, is := p.rebuild(name)
		before.Rules, after.Rules = append(before.Rules, was...), append(after.Rules, is...)
	}
	slices.SortFunc(before.Rules, compareRules)
	slices.SortFunc(after.Rules, compareRules)
	err := p.tell(ctx, p.changes(before, after))
	synced(err)
	if err != nil {
		if ctx.Err() == nil {
			p.cfg.Logger.Error("applying the table failed, trying again", zap.Error(err))
			p.reportUnapplied(dirty, err)
		}
		p.backOff()
		return false
	}
	if p.recheck || len(p.unanswered) > 0 {
		p.unanswered, p.recheck = p.health.apply(ctx, p.checks), false
	}
	failed := slices.Concat(p.failing, p.unanswered)
	p.mu.Lock()
	p.told, p.table, p.revision = ordered.Clone(p.rules), nil, max(revision, 1)
	if p.pending = false; len(p.dirty) > 0 {
		p.behind()
	}
	close(p.applied)
	p.applied = make(chan struct{})
	p.mu.Unlock()
	if !rungroup.IsClosed(p.synced) {
		close(p.synced)
	}
	p.report(failed)
	if len(failed) > 0 {
		p.backOff()
		return false
	}
	p.delay, p.retryAt = p.cfg.RetryDelay, time.Time{}
	return true
}

// changes returns the difference plus the failed rules of the same Services, since errors do not identify the IP family.
func (p *Proxy) changes(before, after Table) Changes {
	c := Diff(before, after)
	if len(p.failing) == 0 {
		return c
	}
	_, changed := c.Tables()
	for _, r := range after.Rules {
		if slices.ContainsFunc(p.failing, func(e *RuleError) bool { return e.Rule == r.Name }) &&
			!slices.ContainsFunc(changed.Rules, func(o Rule) bool { return o.Key() == r.Key() }) {
			c.Changed = append(c.Changed, Change{r, r})
		}
	}
	return c
}

// backOff schedules the retry of failed rules, unless it is already scheduled.
func (p *Proxy) backOff() {
	if now := time.Now(); !now.Before(p.retryAt) {
		p.retryAt = now.Add(p.delay)
		p.delay = min(2*p.delay, maxRetryDelay)
	}
}

// tell has the dataplane apply changes: incrementally if it supports that, and with the whole table if something needs repair. An error
// means that the dataplane is unchanged; rules that fail are in p.failing.
func (p *Proxy) tell(ctx context.Context, c Changes) error {
	retry := len(p.failing) > 0 && (c.frees() || !time.Now().Before(p.retryAt))
	if u, ok := p.dp.(Updater); ok && !p.whole && !retry {
		if c.Empty() {
			return nil
		}
		failed, rest := RuleErrors(u.Update(ctx, c))
		if rest == nil {
			before, after := c.Tables()
			p.failing = append(slices.DeleteFunc(p.failing, func(e *RuleError) bool { return before.has(e.Rule) || after.has(e.Rule) }), failed...)
			return nil
		}
		p.cfg.Logger.Debug("incremental sync failed, applying the whole table", zap.Error(rest))
	}
	failed, rest := RuleErrors(p.dp.Apply(ctx, tableOf(p.rules)))
	if p.whole = rest != nil; !p.whole {
		p.failing = failed
	}
	return rest
}

// rebuild recomputes the rules of a Service, and returns the old and the new ones.
func (p *Proxy) rebuild(name types.NamespacedName) (before, after []Rule) {
	ordered.AscendFrom(p.rules, &Rule{Name: ServicePortName{Namespace: name.Namespace, Name: name.Name}}, func(r *Rule) bool {
		if r.Name.Namespace != name.Namespace || r.Name.Name != name.Name {
			return false
		}
		before = append(before, *r)
		return true
	})
	check, checked := p.checks[name]
	delete(p.checks, name)
	if svc, ok := p.services.Get(name.Namespace, name.Name); ok {
		endpointSlices, node := p.slices.ByIndex(indexService, name.String()), Node{Name: p.cfg.NodeName, Zone: p.cfg.Zone, Every: p.cfg.EveryNode}
		after = buildRules(svc, endpointSlices, node)
		if check, ok := healthOf(svc, endpointSlices, node); ok {
			p.checks[name] = check
		}
	}
	if now, is := p.checks[name]; is != checked || now != check {
		p.recheck = true
	}
	for i := range before {
		p.rules.Delete(&before[i])
	}
	for i := range after {
		p.rules.ReplaceOrInsert(&after[i])
	}
	return before, after
}

func tableOf(rules ordered.Tree[*Rule]) Table {
	t := Table{Rules: make([]Rule, 0, rules.Len())}
	ordered.Ascend(rules, func(r *Rule) bool {
		t.Rules = append(t.Rules, *r)
		return true
	})
	return t
}

// reportUnapplied reports the Services whose change was in a table that the dataplane rejected as a whole. A retry has no changes, so it reports none.
func (p *Proxy) reportUnapplied(changed map[types.NamespacedName]struct{}, err error) {
	for name := range changed {
		if svc, ok := p.services.Get(name.Namespace, name.Name); ok && p.cfg.Report != nil {
			p.cfg.Report(svc, reasonFailedToServe, "the dataplane failed to apply the Service's rules, retrying: "+err.Error())
		}
	}
}

// report reports the service ports that started to fail in this Apply, or now fail differently.
func (p *Proxy) report(failed []*RuleError) {
	now := make(map[ServicePortName]string, len(failed))
	for _, e := range failed {
		if before := now[e.Rule]; before != "" {
			now[e.Rule] = before + "; " + e.Err.Error()
		} else {
			now[e.Rule] = e.Err.Error()
		}
	}
	for _, e := range failed {
		name, message := e.Rule, now[e.Rule]
		if p.reported[name] == message {
			continue
		}
		p.reported[name] = message
		p.cfg.Logger.Warn("a service port can't be served", zap.Stringer("service port", name), zap.String("why", message))
		if svc, ok := p.services.Get(name.Namespace, name.Name); ok && p.cfg.Report != nil {
			p.cfg.Report(svc, reasonFailedToServe, "service port "+name.String()+" can't be served: "+message)
		}
	}
	for name := range p.reported {
		if _, ok := now[name]; !ok {
			delete(p.reported, name)
			p.cfg.Logger.Info("a service port is served again", zap.Stringer("service port", name))
		}
	}
}
