package membership

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/store"
)

const (
	tokenPrefix = "member."
	tokenKeys   = "/keelson/members/tokens/"
	idLength    = 16
)

// Token describes a member token. The store has only its hash.
type Token struct {
	ID      string    `json:"id"` // the beginning of the hash
	Expires time.Time `json:"expires"`
	Secret  string    `json:"token,omitempty"` // only from NewToken
}

// parseToken reads a stored token. A token whose expiry cannot be read has expired.
func parseToken(kv store.KV) Token {
	hash := strings.TrimPrefix(string(kv.Key), tokenKeys)
	expires, _ := time.Parse(time.RFC3339Nano, string(kv.Value))
	return Token{ID: hash[:min(len(hash), idLength)], Expires: expires}
}

func (t Token) valid() bool { return time.Now().Before(t.Expires) }

func tokenKey(token string) []byte {
	return fmt.Appendf(nil, "%s%x", tokenKeys, sha256.Sum256([]byte(token)))
}

// NewToken creates a token with which control planes can join, and deletes some that have expired.
func NewToken(ctx context.Context, s *store.Store, valid time.Duration) (Token, error) {
	stored, err := s.Range(ctx, store.RangeRequest{Key: []byte(tokenKeys), End: store.PrefixEnd([]byte(tokenKeys)), Limit: 100})
	if err != nil {
		return Token{}, err
	}
	secret := tokenPrefix + strings.ToLower(rand.Text())
	put := store.PutRequest{Key: tokenKey(secret), Value: time.Now().Add(valid).UTC().AppendFormat(nil, time.RFC3339Nano)}
	ops := []store.Op{{Put: &put}}
	for _, kv := range stored.KVs {
		if !parseToken(kv).valid() {
			ops = append(ops, store.Op{Delete: &store.DeleteRequest{Key: kv.Key}})
		}
	}
	// The reserve lets a member whose disk is full be replaced.
	if _, err := s.Txn(ctx, store.Txn{Then: ops, UseReserve: true}); err != nil {
		return Token{}, err
	}
	token := parseToken(store.KV{Key: put.Key, Value: put.Value})
	token.Secret = secret
	return token, nil
}

// Tokens returns the valid tokens, by ID.
func Tokens(ctx context.Context, s *store.Store) ([]Token, error) {
	stored, err := s.Range(ctx, store.RangeRequest{Key: []byte(tokenKeys), End: store.PrefixEnd([]byte(tokenKeys))})
	if err != nil {
		return nil, err
	}
	tokens := []Token{}
	for _, kv := range stored.KVs {
		if token := parseToken(kv); token.valid() {
			tokens = append(tokens, token)
		}
	}
	return tokens, nil
}

// TokenExpiry returns when a token expires, or the zero time if it is not valid.
func TokenExpiry(ctx context.Context, s *store.Store, secret string) (time.Time, error) {
	kv, _, err := s.Get(ctx, tokenKey(secret))
	if token := parseToken(kv); err == nil && token.valid() {
		return token.Expires, nil
	}
	return time.Time{}, err
}

// RevokeToken deletes the token with an ID, and reports whether there was one.
func RevokeToken(ctx context.Context, s *store.Store, id string) (bool, error) {
	if len(id) != idLength {
		return false, nil
	}
	key := []byte(tokenKeys + id)
	res, err := s.Delete(ctx, store.DeleteRequest{Key: key, End: store.PrefixEnd(key)})
	return err == nil && res.Deleted > 0, err
}

// AllTokens returns the request that revokes all tokens.
func AllTokens() store.DeleteRequest {
	return store.DeleteRequest{Key: []byte(tokenKeys), End: store.PrefixEnd([]byte(tokenKeys))}
}

func checkToken(ctx context.Context, s *store.Store, token string) error {
	if !strings.HasPrefix(token, tokenPrefix) {
		return Refusal(`the token is not one of MemberToken or "token create member"; those of nodes and agents cannot add a control plane`)
	}
	expires, err := TokenExpiry(ctx, s, token)
	if err == nil && expires.IsZero() {
		return Refusal(`the token is unknown, expired or revoked: create one with MemberToken or "token create member"`)
	}
	return err
}
