package agents

import (
	"context"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/matching"
)

// evacuee is a unit on an agent that is about to be drained.
type evacuee struct {
	kind *kind.Kind
	unit kind.Instance
	item *matching.Item
}

// WithoutSuccessor implements controlplane.Agents.WithoutSuccessor.
func (c Config) WithoutSuccessor(ctx context.Context, api client.Client, agentName string, forced bool,
) (map[*kind.Kind][]kind.Instance, error) {
	p, err := c.detachedPool()
	if err != nil {
		return nil, err
	}
	s := newSurvey()
	s.drained, s.forced = agentName, forced
	if err := s.read(ctx, api, p); err != nil {
		return nil, err
	}
	s.packing.Future = matching.NewBin(p.Kind.New(), &agent.Offer{}, false)
	s.packing.Pack()
	left := map[*kind.Kind][]kind.Instance{}
	for _, e := range s.evacuees {
		if !e.item.Packed() {
			left[e.kind] = append(left[e.kind], e.unit)
		}
	}
	return left, nil
}
