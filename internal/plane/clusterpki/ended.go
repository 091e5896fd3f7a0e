package clusterpki

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/store"
)

// endedPrefix is followed by USER/ORIGIN of an agent whose enrollment has ended, and holds a holder with the time by which all its
// certificates have expired. Unlike a revocation, that affects no later machine with the name. An autoscaler leaves one for each machine,
// so they are not in the state, cause no backup, and are pruned.
const endedPrefix = "/keelson/ended-enrollments/"

var errEnded = fmt.Errorf("%w: the agent was deleted, which has ended its enrollment", authn.ErrInvalid)

func endedKey(id agentapi.ID) string { return endedPrefix + id.User() + "/" + id.Origin() }

// EndEnrollment returns the write that invalidates the certificates of an agent's instance. It needs quorum.
func (c *Credentials) EndEnrollment(ctx context.Context, id agentapi.ID) (store.Op, error) {
	seen, _, err := c.cfg.Store.Get(ctx, []byte(holdersPrefix+id.User())) // the lifetime may have been longer
	if err != nil {
		return store.Op{}, err
	}
	record, err := json.Marshal(holder{Until: max(parseHolder(seen).Until, time.Now().Add(c.cfg.Lifetime).Unix())})
	return put(endedKey(id), record), err
}

// CheckEnrollment returns an error that wraps authn.ErrInvalid if the enrollment of an agent's instance has ended. It needs no quorum.
func (c *Credentials) CheckEnrollment(id agentapi.ID) error {
	// A local read does not block.
	found, err := c.cfg.Store.Range(context.Background(), store.RangeRequest{Key: []byte(endedKey(id)), Serializable: true})
	if len(found.KVs) > 0 {
		return errEnded
	}
	return err
}

// checkEnrolled is CheckEnrollment for any certificate.
func (c *Credentials) checkEnrolled(leaf *x509.Certificate) error {
	if id, ok := agentapi.Parse(leaf.Subject.CommonName, leaf.Subject.Organization); ok {
		return c.CheckEnrollment(id)
	}
	return nil
}

// Lapsed reports whether a certificate has been expired for as long as it was valid. The record of its enrollment's end may then be gone.
func (c *Credentials) Lapsed(leaf *x509.Certificate) bool {
	return time.Since(leaf.NotAfter) > min(leaf.NotAfter.Sub(leaf.NotBefore), c.cfg.Lifetime)
}

// pruneEnded forgets the enrollments whose certificates have all lapsed.
func (c *Credentials) pruneEnded(ctx context.Context) error {
	return c.prune(ctx, endedPrefix, time.Now().Add(-c.cfg.Lifetime))
}

// watchEnded cancels the requests of agents when their enrollment ends.
func (c *Credentials) watchEnded(ctx context.Context) error {
	w, err := c.cfg.Store.Watch(ctx, store.WatchRequest{Key: []byte(endedPrefix), End: store.PrefixEnd([]byte(endedPrefix)), NoDelete: true})
	if err != nil {
		return err
	}
	c.requests.cancel(func(sent []*x509.Certificate) bool { return errors.Is(c.checkEnrolled(sent[0]), errEnded) })

	for {
		batch, err := w.Next(ctx)
		if err != nil {
			return errors.Join(err, w.Close())
		}
		ended := make(map[string]bool, len(batch.Events))
		for _, e := range batch.Events {
			ended[string(e.KV.Key)] = true
		}
		c.requests.cancel(func(sent []*x509.Certificate) bool {
			id, ok := agentapi.Parse(sent[0].Subject.CommonName, sent[0].Subject.Organization)
			return ok && ended[endedKey(id)]
		})
	}
}
