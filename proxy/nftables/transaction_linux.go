package nftables

import (
	"maps"
	"slices"
	"strings"

	"sigs.k8s.io/knftables"
)

// transaction adds the operations that change the table from old to new. A nil old means that the current content is unknown.
func transaction(tx *knftables.Transaction, old, now *ruleset) {
	if old == nil {
		tx.Add(&knftables.Table{})
		tx.Delete(&knftables.Table{})
		tx.Add(&knftables.Table{Comment: knftables.PtrTo("rules of Keelson's proxy")})
		old = &ruleset{}
		for _, f := range families() {
			for _, m := range []string{f.services, f.nobody} {
				tx.Add(&knftables.Map{Name: m, Type: f.addrType + " . inet_proto . inet_service : verdict"})
			}
			for _, m := range []string{f.ports, f.nobodyPorts, f.loopbackPorts} {
				tx.Add(&knftables.Map{Name: m, Type: "inet_proto . inet_service : verdict"})
			}
			tx.Add(&knftables.Set{Name: f.clusterIPs, Type: f.addrType})
		}
		defer addBaseChains(tx) // they refer to the chains created here
	}
	for _, name := range sorted(now.sets) {
		if _, ok := old.sets[name]; !ok {
			s := now.sets[name]
			tx.Add(&knftables.Set{
				Name: name, Type: familyOf(s.v6).addrType, Timeout: knftables.PtrTo(s.timeout), Size: knftables.PtrTo(uint64(1 << 16)),
				Flags: []knftables.SetFlag{knftables.DynamicFlag, knftables.TimeoutFlag},
			})
		}
	}
	var changed []string
	for _, name := range sorted(now.chains) {
		before, ok := old.chains[name]
		if !ok {
			tx.Add(&knftables.Chain{Name: name, Comment: comment(now.labels[name])})
		}
		if !ok || !slices.Equal(before, now.chains[name]) {
			changed = append(changed, name)
			if ok {
				tx.Flush(&knftables.Chain{Name: name})
			}
		}
	}
	for _, name := range changed {
		for _, rule := range now.chains[name] {
			tx.Add(&knftables.Rule{Chain: name, Rule: rule})
		}
	}
	for _, m := range sorted(now.maps) {
		for _, key := range sorted(old.maps[m]) {
			if now.maps[m][key] != old.maps[m][key] {
				tx.Delete(element(m, key, old.maps[m][key]))
			}
		}
		for _, key := range sorted(now.maps[m]) {
			if now.maps[m][key] != old.maps[m][key] {
				tx.Add(element(m, key, now.maps[m][key]))
			}
		}
	}
	for _, set := range sorted(now.addrs) {
		for _, addr := range sorted(old.addrs[set]) {
			if now.addrs[set][addr] == 0 {
				tx.Delete(&knftables.Element{Set: set, Key: []string{addr}})
			}
		}
		for _, addr := range sorted(now.addrs[set]) {
			if old.addrs[set][addr] == 0 {
				tx.Add(&knftables.Element{Set: set, Key: []string{addr}})
			}
		}
	}
	remove(tx, old, now)
}

// remove deletes the chains and sets that are no longer referenced.
func remove(tx *knftables.Transaction, old, now *ruleset) {
	var stale []string
	for _, name := range sorted(old.chains) {
		if _, ok := now.chains[name]; !ok {
			stale = append(stale, name)
			tx.Flush(&knftables.Chain{Name: name}) // flush all first: they refer to each other
		}
	}
	for _, name := range stale {
		tx.Delete(&knftables.Chain{Name: name})
	}
	for _, name := range sorted(old.sets) {
		if _, ok := now.sets[name]; !ok {
			tx.Delete(&knftables.Set{Name: name})
		}
	}
}

func addBaseChains(tx *knftables.Transaction) {
	for _, c := range baseChains() {
		tx.Add(&knftables.Chain{Name: c.name, Type: knftables.PtrTo(c.kind), Hook: knftables.PtrTo(c.hook), Priority: knftables.PtrTo(c.priority)})
		for _, rule := range c.rules {
			tx.Add(&knftables.Rule{Chain: c.name, Rule: rule})
		}
	}
}

func element(m, key, verdict string) *knftables.Element {
	return &knftables.Element{Map: m, Key: strings.Split(key, " . "), Value: []string{verdict}}
}

// comment truncates a text to the length that nftables accepts: the names of a Service and its port may together be longer.
func comment(s string) *string {
	if s == "" {
		return nil
	}
	s = strings.Map(func(r rune) rune {
		unprintable := r < ' ' || r > '~'
		if unprintable || r == '"' || r == '\\' { // nft has no escape sequences
			return '_'
		}
		return r
	}, s)
	s = s[:min(len(s), knftables.CommentLengthMax)]
	return &s
}

func sorted[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
