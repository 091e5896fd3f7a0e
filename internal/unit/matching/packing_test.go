package matching

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

func TestPack(t *testing.T) {
	offer := agent.Offer{
		Resources: agent.Resources{"cpu": 10}, Devices: map[string][]string{"gpu": {"0", "1"}},
		Labels: map[string]string{"zone": "a"}, Taints: []string{"spot"},
	}
	items := func(n int, cpu int64, changes ...func(*Item)) (all []*Item) {
		for range n {
			item := &Item{Kind: kind.Pod.Kind(), Needs: agent.Needs{Resources: agent.Resources{"cpu": cpu}, Tolerates: []string{"spot"}}}
			for _, change := range changes {
				change(item)
			}
			all = append(all, item)
		}
		return all
	}
	zone := func(name string) func(*Item) {
		return func(i *Item) { i.Needs.Selector = map[string]string{"zone": name} }
	}
	gang := func(name string, size int) func(*Item) {
		return func(i *Item) { i.Gang, i.Needs.GangSize = name, size }
	}
	spread := func(label string, limit int) func(*Item) {
		return func(i *Item) { i.Group, i.Needs.Spread = "group", []agent.Spread{{Label: label, Max: limit}} }
	}
	for name, c := range map[string]struct {
		waiting        []*Item
		perAgent       int64
		further, unfit int
	}{
		"nothing":              {},
		"no sums":              {waiting: items(3, 6), further: 3},
		"the largest go first": {waiting: slices.Concat(items(3, 3), items(3, 7)), further: 3},
		"too large":            {waiting: slices.Concat(items(2, 11), items(1, 1)), further: 1, unfit: 2},
		"selectors":            {waiting: slices.Concat(items(2, 6, zone("a")), items(1, 1, zone("b"))), further: 2, unfit: 1},
		"taints":               {waiting: items(2, 1, func(i *Item) { i.Needs.Tolerates = nil }), unfit: 2},
		"devices":              {waiting: items(5, 1, func(i *Item) { i.Needs.Resources["gpu"] = 1 }), further: 3},
		"a unit on each agent": {waiting: items(4, 5), perAgent: 1, further: 4},
		"gang":                 {waiting: items(3, 6, gang("g", 3)), further: 3},
		"incomplete gang":      {waiting: slices.Concat(items(2, 6, gang("g", 3)), items(1, 6)), further: 1, unfit: 2},
		"gang that has begun":  {waiting: items(2, 6, gang("begun", 3)), further: 2},
		"gang with a giant":    {waiting: slices.Concat(items(2, 6, gang("g", 3)), items(1, 11, gang("g", 3))), unfit: 3},
		"spread over agents":   {waiting: items(5, 1, spread("", 2)), further: 3},
		"spread over zones":    {waiting: items(5, 6, spread("zone", 2)), further: 2, unfit: 3},
		"spread without label": {waiting: items(2, 1, spread("rack", 1)), unfit: 2},
		"preferred spreading":  {waiting: items(5, 1, spread("", 0)), further: 1},
	} {
		t.Run(name, func(t *testing.T) {
			future := NewFutureBin(&offer, []agent.Needs{items(1, c.perAgent)[0].Needs})
			further, unfit := (&Packing{Future: future, Waiting: c.waiting, Placed: map[string]int{"begun": 1}}).Pack()
			require.Equal(t, [2]int{c.further, c.unfit}, [2]int{further, unfit})
		})
	}
}
