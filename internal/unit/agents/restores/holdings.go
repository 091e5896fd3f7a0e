package restores

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"slices"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/store"
)

// holdings is the record that is stored for each agent that has held runs.
type holdings struct {
	Cluster uint64            `json:"cluster"`
	Runs    map[string]string `json:"runs"` // why each is kept, by unit.name
}

func (s *Server) holdingsPrefix() string { return fleet.KeyPrefix + "held-runs/" + s.Resource + "/" }

func (r *review) writeHoldings(ctx context.Context) error {
	now := holdings{r.restore.Cluster(), map[string]string{}}
	if now.Cluster == 0 {
		return nil
	}
	for _, h := range r.runs {
		if h.kept() {
			now.Runs[h.name()] = fmt.Sprintf("%.500s", cmp.Or(h.undecided, h.why))
		} else if h.verdict == agentapi.RunReleased {
			now.Runs[h.name()] = cmp.Or(now.Runs[h.name()], "it is stopping")
		}
	}
	key := []byte(r.holdingsPrefix() + r.id.Name)
	value, _ := json.Marshal(now) // cannot fail
	stored, found, err := r.Store.Get(ctx, key)
	switch {
	case err != nil || bytes.Equal(stored.Value, value):
	case len(now.Runs) > 0:
		err = r.Put(ctx, store.PutRequest{Key: key, Value: value})
	case found:
		_, err = r.Store.Txn(ctx, store.Txn{UseReserve: true, Then: []store.Op{{Delete: &store.DeleteRequest{Key: key}}}})
	}
	return err
}

// allHoldings yields the held runs of each agent that is ready. It is as recent as this member's last consistent read.
func (s *Server) allHoldings(ctx context.Context) iter.Seq2[string, map[string]string] {
	return func(yield func(string, map[string]string) bool) {
		view, err := s.Store.SerializableView()
		if err != nil { // the store has stopped
			return
		}
		prefix := []byte(s.holdingsPrefix())
		page, _ := view.Range(store.RangeRequest{Key: prefix, End: store.PrefixEnd(prefix)}) // the request is valid
		for _, kv := range page.KVs {
			var h holdings
			if json.Unmarshal(kv.Value, &h) != nil || h.Cluster != s.RestoredCluster() {
				continue
			}
			name := string(kv.Key[len(prefix):])
			obj, err := client.For(s.Client, kind.Untyped(s.Kind)).Get(ctx, "", name, client.Cached())
			if err == nil && agent.Ready(obj) && !yield(name, h.Runs) {
				return
			}
		}
	}
}

// holderOf returns an agent, other than except, that holds a run with a unit's name, or "".
func (s *Server) holderOf(ctx context.Context, unitName, except string) string {
	for name, runs := range s.allHoldings(ctx) {
		if name != except && runs[unitName] != "" {
			return name
		}
	}
	return ""
}

// HeldRuns describes the runs that the backup lacks, and why they continue. It needs no quorum.
func (s *Server) HeldRuns(ctx context.Context) (lines []string) {
	for name, runs := range s.allHoldings(ctx) {
		for unitName, why := range runs {
			lines = append(lines, fmt.Sprintf("%s on %s (%s)", unitName, name, why))
		}
	}
	slices.Sort(lines)
	return lines
}
