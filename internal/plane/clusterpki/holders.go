package clusterpki

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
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

// holder is the newest client certificate that a node, agent or gateway was seen with. It shows which machines would be locked out by
// retiring a CA, including those that are down.
type holder struct {
	CA         string `json:"ca"`    // the issuer's hash
	Until      int64  `json:"until"` // Unix time
	Generation uint32 `json:"generation,omitempty"`
	Trusts     string `json:"trusts,omitempty"` // its last report to ServeTrust; empty if it does not follow rotations

	// Only gateways have these, in Unix time.
	From     int64 `json:"from,omitempty"`     // a new kubeconfig may expire before the one that it replaces
	Rejected int64 `json:"rejected,omitempty"` // about when it last used the certificate, if that had expired
}

// merge returns h updated by a sighting. Requests on old connections do not undo a renewal.
func (h holder) merge(seen holder, issuing string) holder {
	switch newer := cmp.Or(cmp.Compare(seen.From, h.From), cmp.Compare(seen.Until, h.Until)); {
	case h.CA == "" || h.Generation != seen.Generation:
		return seen
	case h.CA == seen.CA && newer == 0:
		h.Rejected = max(h.Rejected, seen.Rejected)
	case h.CA == seen.CA && newer < 0:
	case h.CA == seen.CA || h.CA != issuing:
		h.CA, h.From, h.Until, h.Rejected = seen.CA, seen.From, seen.Until, seen.Rejected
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
	known, unsaved map[string]holder // by their keys in the store
	local          syncmap.Map       // the users in this process, which always trust the CA of their own certificate
}

func (hs *holders) note(s *state, leaf *x509.Certificate, trusts string) {
	issuer := s.issuerOf(leaf)
	if issuer == nil {
		return
	}
	user := leaf.Subject.CommonName
	if _, local := hs.local.Load(user); local || !isMachine(leaf) { // a kubeconfig has the CA of its certificate
		trusts = issuer.hash
	}
	seen := holder{CA: issuer.hash, Until: leaf.NotAfter.Unix(), Generation: s.revoked[user].generation, Trusts: trusts}
	key := holdersPrefix + user
	if isGateway(leaf) {
		key, seen.From = gatewaysPrefix+user, leaf.NotBefore.Unix()
		if now := time.Now(); now.After(leaf.NotAfter) {
			seen.Rejected = now.Truncate(rejectionInterval).Unix()
		}
	}
	hs.mu.Lock()
	defer hs.mu.Unlock()
	if merged := hs.known[key].merge(seen, s.ca.hash); merged != hs.known[key] {
		hs.known[key], hs.unsaved[key] = merged, hs.unsaved[key].merge(seen, s.ca.hash)
		rungroup.Notify(hs.wake)
	}
}

func (c *Credentials) saveHolders(ctx context.Context) error {
	hs := &c.holders
	hs.mu.Lock()
	unsaved := maps.Clone(hs.unsaved)
	hs.mu.Unlock()
	for key, seen := range unsaved {
		if err := c.saveHolder(ctx, key, seen); err != nil {
			return err
		}
		hs.mu.Lock()
		if hs.unsaved[key] == seen {
			delete(hs.unsaved, key)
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
	_ = json.Unmarshal(kv.Value, &h) // the next sighting replaces a missing or corrupt record
	return h
}

func holdersAt(prefix string) store.RangeRequest {
	return store.RangeRequest{Key: []byte(prefix), End: store.PrefixEnd([]byte(prefix))}
}

// Waiting returns the nodes and agents that Retire would lock out, by user name. Some may have left the cluster. Users in suspects that
// were never seen or revoked count too.
func (c *Credentials) Waiting(ctx context.Context, suspects []string) ([]string, error) {
	return c.waiting(ctx, holdersPrefix, suspects)
}

func (c *Credentials) waiting(ctx context.Context, prefix string, suspects []string) (users []string, err error) {
	s := c.state.Load()
	if s.rotation.Step != StepIssue {
		return nil, nil
	}
	if err := c.saveHolders(ctx); err != nil {
		return nil, err
	}
	stored, err := c.cfg.Store.Range(ctx, holdersAt(prefix))
	seen := make(map[string]bool, len(stored.KVs))
	for _, kv := range stored.KVs {
		user, h := strings.TrimPrefix(string(kv.Key), prefix), parseHolder(kv)
		seen[user] = true
		valid := h.Until > time.Now().Unix() && h.Generation == s.revoked[user].generation && (h.CA == s.ca.hash || h.CA == s.other.hash)
		verifies := h.Trusts == s.ca.hash || (h.Trusts == "" && len(s.bridges) > 0)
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
	now := time.Now()
	c.holders.mu.Lock()
	clear(c.holders.known) // so that a record comes back if a wrong clock deleted it
	c.holders.mu.Unlock()
	return errors.Join(c.prune(ctx, holdersPrefix, now), c.prune(ctx, usersPrefix, now),
		c.prune(ctx, gatewaysPrefix, now.Add(-gatewayRetention)))
}

func (c *Credentials) prune(ctx context.Context, prefix string, before time.Time) error {
	stored, err := c.cfg.Store.Range(ctx, holdersAt(prefix))
	for _, kv := range stored.KVs {
		if h := parseHolder(kv); err == nil && len(kv.Value) > 0 && max(h.Until, h.Rejected) < before.Unix() {
			_, err = c.cfg.Store.Txn(ctx, store.Txn{
				Compares: []store.Compare{{Key: kv.Key, Target: store.CompareMod, Number: kv.ModRevision}},
				Then:     []store.Op{{Delete: &store.DeleteRequest{Key: kv.Key}}},
			})
		}
	}
	return err
}
