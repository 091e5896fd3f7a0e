package clusterpki

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/internal/certs/trust"
	"github.com/keelson-dev/keelson/store"
)

// The store keys, apart from those of storedCA and the holders.
const (
	prefix        = "/keelson/authority/"
	rotationKey   = prefix + "rotation"    // a rotationRecord
	revokedPrefix = prefix + "revoked/"    // followed by a user name: the user's generation, in decimal
	restrictedKey = prefix + "names-since" // since when kubelets' serving names are restricted
)

// state is the content of the store below prefix at one revision. It is immutable.
type state struct {
	ca, front *authority
	other     *authority // the next CA after StepTrust, the previous one after StepIssue, or nil
	rotation  rotationRecord
	bridges   []*x509.Certificate
	revoked   map[string]revocation
	since     time.Time

	pool     *x509.CertPool      // of anchors
	verifier authn.Authenticator // of pool

	revision    int64
	modified    map[string]int64 // revisions by key
	fingerprint [sha256.Size]byte
	superseded  chan struct{}
}

// anchors returns the trusted CAs, the issuing one first.
func (s *state) anchors() []*authority {
	if s.other == nil {
		return []*authority{s.ca}
	}
	return []*authority{s.ca, s.other}
}

func (s *state) anchorsPEM() (data []byte) {
	for _, a := range s.anchors() {
		data = append(data, a.CertPEM()...)
	}
	return data
}

// presenter returns the CA of the control plane's own certificates. That is the previous one as long as clients that
// trust only it could not verify the new one.
func (s *state) presenter() *authority {
	if s.rotation.Step == StepIssue && len(s.bridges) == 0 {
		return s.other
	}
	return s.ca
}

// issuerOf returns the trusted CA that one of the certificates names as its issuer, or nil.
func (s *state) issuerOf(certs ...*x509.Certificate) *authority {
	for _, a := range s.anchors() {
		if slices.ContainsFunc(certs, func(cert *x509.Certificate) bool { return namesIssuer(cert, a.cert) }) {
			return a
		}
	}
	return nil
}

// Changed returns a channel that is closed when the CAs or the revocations next change.
func (c *Credentials) Changed() <-chan struct{} { return c.state.Load().superseded }

// Refresh makes this control plane see every change that another has completed. It needs quorum.
func (c *Credentials) Refresh(ctx context.Context) error { return c.refresh(ctx, false) }

// CatchUp is Refresh for callers that must also work without quorum.
func (c *Credentials) CatchUp(ctx context.Context) {
	if c.cfg.Store.Name() != "" && c.cfg.Store.HasLeader() {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_ = c.Refresh(ctx) // the known state suffices
	}
}

func (c *Credentials) refresh(ctx context.Context, serializable bool) error {
	res, err := c.cfg.Store.Range(ctx, store.RangeRequest{Key: []byte(prefix), End: store.PrefixEnd([]byte(prefix)), Serializable: serializable})
	if err != nil {
		return err
	}
	at := c.persisted.Load()
	unsaved := at == 0 || res.Revision < at
	hash := sha256.New()
	_, _ = fmt.Fprintln(hash, unsaved)
	for _, kv := range res.KVs {
		_, _ = fmt.Fprintln(hash, string(kv.Key), kv.ModRevision)
	}
	fingerprint := [sha256.Size]byte(hash.Sum(nil))
	for {
		old := c.state.Load()
		if old != nil && (old.fingerprint == fingerprint || old.revision > res.Revision) {
			return nil
		}
		s, err := c.parseState(res.KVs, unsaved)
		if err != nil {
			return fmt.Errorf("%w: %w", errCorrupt, err)
		}
		s.revision, s.fingerprint = res.Revision, fingerprint
		if old != nil && bytes.Equal(old.anchorsPEM(), s.anchorsPEM()) {
			s.verifier = old.verifier // it caches its results
		}
		if c.state.CompareAndSwap(old, s) {
			if old != nil {
				close(old.superseded)
				c.requests.cancelRejected(old, s)
			}
			return nil
		}
	}
}

// parseState reads the keys below prefix. If unsaved, the CAs that Open chose take the place of the stored ones.
func (c *Credentials) parseState(kvs []store.KV, unsaved bool) (s *state, err error) {
	s = &state{revoked: map[string]revocation{}, modified: map[string]int64{}, superseded: make(chan struct{})}
	values := map[string][]byte{}
	for _, kv := range kvs {
		if user, ok := strings.CutPrefix(string(kv.Key), revokedPrefix); ok {
			s.revoked[user] = parseRevocation(kv)
		} else {
			values[string(kv.Key)], s.modified[string(kv.Key)] = kv.Value, kv.ModRevision
		}
	}
	choose := func(name string, own *authority) (*authority, error) {
		stored, err := parseAuthority(values[prefix+name+".crt"], values[prefix+name+".key"])
		prefersOwn := unsaved && (err != nil || !c.cfg.Member || own.covers(stored))
		if prefersOwn {
			return own, nil
		}
		return stored, err
	}
	var frontErr error
	s.ca, err = choose("ca", c.opened.ca)
	s.front, frontErr = choose("front", c.opened.front)
	if err = errors.Join(err, frontErr); err != nil {
		return nil, err
	}
	if s.rotation, s.other, err = parseRotation(values[rotationKey], s.ca); err != nil {
		return nil, err
	}
	if data, ok := values[restrictedKey]; ok {
		if err := json.Unmarshal(data, &s.since); err != nil {
			return nil, fmt.Errorf("%s: %w", restrictedKey, err)
		}
	}
	s.bridges = trust.ParseCertificates(s.rotation.Bridges)
	s.pool = trust.PoolOf(trust.ParseCertificates(s.anchorsPEM()))
	s.verifier = authn.Certificates(s.pool)
	return s, nil
}

// change applies the writes that plan returns for the current state, unless the CAs have changed meanwhile; in that case it calls plan
// again.
func (c *Credentials) change(ctx context.Context, plan func(*state) ([]store.Op, error)) error {
	if err := c.Persist(ctx); err != nil {
		return err
	}
	for {
		if err := c.Refresh(ctx); err != nil {
			return err
		}
		s := c.state.Load()
		ops, err := plan(s)
		if err != nil || len(ops) == 0 {
			return err
		}
		txn := store.Txn{Then: ops}
		for _, key := range []string{prefix + "ca.crt", prefix + "front.crt", rotationKey} {
			txn.Compares = append(txn.Compares, store.Compare{Key: []byte(key), Target: store.CompareMod, Number: s.modified[key]})
		}
		res, err := c.cfg.Store.Txn(ctx, txn)
		if err != nil {
			return err
		}
		if res.Succeeded {
			err = c.Refresh(ctx)
			c.cfg.Failures.Report(filesComponent, c.saveFiles())
			return err
		}
	}
}

func put(key string, value []byte) store.Op {
	return store.Op{Put: &store.PutRequest{Key: []byte(key), Value: value}}
}
