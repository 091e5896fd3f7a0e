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
)

func tokenKey(token string) []byte {
	return fmt.Appendf(nil, "%s%x", tokenKeys, sha256.Sum256([]byte(token)))
}

// expired takes a token's stored value, which is its expiry.
func expired(value []byte) bool {
	at, err := time.Parse(time.RFC3339Nano, string(value))
	return err != nil || !time.Now().Before(at)
}

// NewToken creates a token with which control planes can join, and deletes some that have expired.
func NewToken(ctx context.Context, s *store.Store, valid time.Duration) (string, error) {
	stored, err := s.Range(ctx, store.RangeRequest{Key: []byte(tokenKeys), End: store.PrefixEnd([]byte(tokenKeys)), Limit: 100})
	if err != nil {
		return "", err
	}
	token := tokenPrefix + strings.ToLower(rand.Text())
	ops := []store.Op{{Put: &store.PutRequest{Key: tokenKey(token), Value: time.Now().Add(valid).UTC().AppendFormat(nil, time.RFC3339Nano)}}}
	for _, kv := range stored.KVs {
		if expired(kv.Value) {
			ops = append(ops, store.Op{Delete: &store.DeleteRequest{Key: kv.Key}})
		}
	}
	// The reserve lets a member whose disk is full be replaced.
	if _, err := s.Txn(ctx, store.Txn{Then: ops, UseReserve: true}); err != nil {
		return "", err
	}
	return token, nil
}

// RevokeTokens deletes all tokens.
func RevokeTokens(ctx context.Context, s *store.Store) error {
	_, err := s.Delete(ctx, store.DeleteRequest{Key: []byte(tokenKeys), End: store.PrefixEnd([]byte(tokenKeys))})
	return err
}

func checkToken(ctx context.Context, s *store.Store, token string) error {
	if !strings.HasPrefix(token, tokenPrefix) {
		return Refusal("the token is not one of MemberToken; those of nodes and agents cannot add a control plane")
	}
	kv, found, err := s.Get(ctx, tokenKey(token))
	if err == nil && (!found || expired(kv.Value)) {
		return Refusal("the token is unknown, expired or revoked: create one with MemberToken")
	}
	return err
}
