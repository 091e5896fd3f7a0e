package clusterpki

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/internal/collection/syncmap"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/store"
)

// holdersPrefix is followed by the user name of a node or agent, and holds its holder.
const holdersPrefix = "/keelson/holders/"

// holder is the newest client certificate that a node or agent was seen with. It tells whom retiring a CA would lock
// out, including machines that are off.
type holder struct {
	CA         string `json:"ca"`    // the issuer's hash
	Until      int64  `json:"until"` // Unix time
	Generation uint32 `json:"generation,omitempty"`
	Trusts     string `json:"trusts,omitempty"` // its last report to ServeTrust; empty if it does not follow rotations
}

// merge returns h updated by a sighting. Requests on old connections do not undo a renewal.
func (h holder) merge(seen holder, issuing string) holder {
	switch {
	case h.CA == "" || h.Generation != seen.Generation:
		return seen
	case h.CA == seen.CA:
		h.Until = max(h.Until, seen.Until)
	case h.CA != issuing:
		h.CA, h.Until = seen.CA, seen.Until
	}
	if seen.Trusts != "" {
		h.Trusts = seen.Trusts
	}
	return h
}

// holders collects this control plane's sightings until they are stored.
type holders struct {
	wake chan struct{}

	mu             sync.Mutex
	known, unsaved map[string]holder
	local          syncmap.Map // the users in this process, which always trust the CA of their own certificate
}

func (hs *holders) note(s *state, leaf *x509.Certificate, trusts string) {
	issuer := s.issuerOf(leaf)
	if issuer == nil {
		return
	}
	user := leaf.Subject.CommonName
	if _, local := hs.local.Load(user); local {
		trusts = issuer.hash
	}
	seen := holder{CA: issuer.hash, Until: leaf.NotAfter.Unix(), Generation: s.revoked[user].generation, Trusts: trusts}
	hs.mu.Lock()
	defer hs.mu.Unlock()
	if merged := hs.known[user].merge(seen, s.ca.hash); merged != hs.known[user] {
		hs.known[user], hs.unsaved[user] = merged, hs.unsaved[user].merge(seen, s.ca.hash)
		rungroup.Notify(hs.wake)
	}
}

func (c *Credentials) saveHolders(ctx context.Context) error {
	hs := &c.holders
	hs.mu.Lock()
	unsaved := maps.Clone(hs.unsaved)
	hs.mu.Unlock()
	for user, seen := range unsaved {
		if err := c.saveHolder(ctx, holdersPrefix+user, seen); err != nil {
			return err
		}
		hs.mu.Lock()
		if hs.unsaved[user] == seen {
			delete(hs.unsaved, user)
		}
		if len(hs.unsaved) == 0 {
			hs.unsaved = map[string]holder{} // a map does not shrink, and cloning it costs its capacity
		}
		hs.mu.Unlock()
	}
	return nil
}

func (c *Credentials) saveHolder(ctx context.Context, key string, seen holder) error {
	for {
		kv, _, err := c.cfg.Store.Get(ctx, []byte(key))
		if err != nil {
			return err
		}
		stored := parseHolder(kv)
		merged := stored.merge(seen, c.state.Load().ca.hash)
		data, err := json.Marshal(merged)
		if err != nil || merged == stored {
			return err
		}
		res, err := c.cfg.Store.Txn(ctx, store.Txn{
			Compares: []store.Compare{{Key: []byte(key), Target: store.CompareMod, Number: kv.ModRevision}}, Then: []store.Op{put(key, data)},
		})
		if err != nil || res.Succeeded {
			return err
		}
	}
}

func parseHolder(kv store.KV) (h holder) {
	_ = json.Unmarshal(kv.Value, &h) // the next sighting replaces what is missing or corrupt
	return h
}

func (c *Credentials) storedHolders(ctx context.Context) ([]store.KV, error) {
	res, err := c.cfg.Store.Range(ctx, store.RangeRequest{Key: []byte(holdersPrefix), End: store.PrefixEnd([]byte(holdersPrefix))})
	return res.KVs, err
}

// Waiting returns the nodes and agents that Retire would lock out, by user name. Some may have left the cluster. Those of suspects
// that were never seen or revoked count too.
func (c *Credentials) Waiting(ctx context.Context, suspects []string) (users []string, err error) {
	s := c.state.Load()
	if s.rotation.Step != StepIssue {
		return nil, nil
	}
	if err := c.saveHolders(ctx); err != nil {
		return nil, err
	}
	kvs, err := c.storedHolders(ctx)
	seen := make(map[string]bool, len(kvs))
	for _, kv := range kvs {
		user, h := strings.TrimPrefix(string(kv.Key), holdersPrefix), parseHolder(kv)
		seen[user] = true
		valid := h.Until > time.Now().Unix() && h.Generation == s.revoked[user].generation && (h.CA == s.ca.hash || h.CA == s.other.hash)
		verifies := h.Trusts == s.ca.hash || h.Trusts == "" && len(s.bridges) > 0
		if valid && (h.CA != s.ca.hash || !verifies) {
			users = append(users, user)
		}
	}
	for _, user := range suspects {
		if s.revoked[user].generation == 0 && !seen[user] {
			users = append(users, user)
		}
	}
	return users, err
}

// pruneHolders forgets the holders of expired certificates.
func (c *Credentials) pruneHolders(ctx context.Context) error {
	now := time.Now().Unix()
	c.holders.mu.Lock()
	clear(c.holders.known) // so that a record comes back if a wrong clock deleted it
	c.holders.mu.Unlock()
	kvs, err := c.storedHolders(ctx)
	for _, kv := range kvs {
		if err == nil && parseHolder(kv).Until < now {
			_, err = c.cfg.Store.Txn(ctx, store.Txn{
				Compares: []store.Compare{{Key: kv.Key, Target: store.CompareMod, Number: kv.ModRevision}},
				Then:     []store.Op{{Delete: &store.DeleteRequest{Key: kv.Key}}},
			})
		}
	}
	return err
}
