package networkpolicy

import (
	"context"
	"fmt"

	"sigs.k8s.io/knftables"

	"github.com/keelson-dev/keelson/internal/host/netsysctl"
)

const tableName = "keelson-policy"

// priority places the base chains in the postrouting hook just before source NAT. There a packet has its real source and destination,
// also with IPVS, whose packets skip the forward hook.
const priority = "90"

// newTable returns a function that replaces the nftables table in one transaction.
func newTable() (func(context.Context, ruleset) error, error) {
	nft, err := knftables.New(knftables.InetFamily, tableName)
	if err != nil {
		return nil, fmt.Errorf("enforcing NetworkPolicies needs root and the nft command: %w", err)
	}
	return func(ctx context.Context, rules ruleset) error {
		tx := nft.NewTransaction()
		tx.Add(&knftables.Table{}) // so that deleting it cannot fail
		tx.Delete(&knftables.Table{})
		if len(rules.chains) > 0 {
			if err := netsysctl.Kernel.FilterBridges(ctx); err != nil {
				return err
			}
			fill(tx, rules)
		}
		return nft.Run(ctx, tx)
	}, nil
}

func fill(tx *knftables.Transaction, rules ruleset) {
	tx.Add(&knftables.Table{})
	for _, c := range rules.chains {
		added := &knftables.Chain{Name: c.name}
		if c.base {
			added.Type, added.Hook, added.Priority = new(knftables.FilterType), new(knftables.PostroutingHook), new(knftables.BaseChainPriority(priority))
		}
		tx.Add(added)
	}
	for _, s := range rules.sets {
		isMap := s.elements[0].verdict != ""
		if isMap {
			tx.Add(&knftables.Map{Name: s.name, Type: s.keyType})
		} else {
			tx.Add(&knftables.Set{Name: s.name, Type: s.keyType})
		}
		for _, e := range s.elements {
			if isMap {
				tx.Add(&knftables.Element{Map: s.name, Key: []string{e.key}, Value: []string{e.verdict}})
			} else {
				tx.Add(&knftables.Element{Set: s.name, Key: []string{e.key}})
			}
		}
	}
	for _, c := range rules.chains {
		for _, rule := range c.rules {
			tx.Add(&knftables.Rule{Chain: c.name, Rule: rule})
		}
	}
}
