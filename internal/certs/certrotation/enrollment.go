package certrotation

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// pendingFile holds the key of an enrollment until that is decided.
const pendingFile = "pending.key"

// Enroll is like Obtain for a client with a token or an expired certificate. The request inherits nothing from the current certificate.
// Another call with the same token continues it, even after a restart: an operator sees one request, and a token counts one use.
//
// serving loses its certificate, which may be revoked, and gets the one that comes with the response, if any. It is c for a holder
// without a serving certificate.
func (c *Certificate) Enroll(ctx context.Context, cl client.Client, token string, serving *Certificate) error {
	unlock, err := c.lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	key, resumed, err := c.pendingKey()
	if err != nil {
		return err
	}
	name := fmt.Sprintf("%s-csr-%.8x", c.profile.Holder, sha256.Sum256(fmt.Append(nil, key.pem, c.profile.CommonName, token)))
	meta := metav1.ObjectMeta{Name: name}
	if c.profile.Annotations != nil {
		meta.Annotations = c.profile.Annotations(key.signer.Public())
	}
	if _, err := c.request(ctx, cl, meta, key, nil); err != nil && !apierrors.IsAlreadyExists(err) {
		if apierrors.IsUnauthorized(err) && !resumed {
			c.dropPendingKey()
		}
		return err
	}
	status, err := c.wait(ctx, cl, name)
	if errors.As(err, new(deniedError)) {
		c.dropPendingKey()
	}
	if err == nil {
		err = c.keep(status.Certificate, key.pem)
	}
	if err != nil {
		return err
	}
	c.dropPendingKey()
	if serving == c {
		return nil
	}
	serving.Forget()
	for _, cond := range status.Conditions {
		if cond.Type == agentapi.ServingCondition {
			_ = serving.keep([]byte(cond.Message), key.pem) // otherwise the caller obtains one
		}
	}
	return nil
}

// pendingKey returns the key of an earlier attempt, or saves a new one.
func (c *Certificate) pendingKey() (key privateKey, resumed bool, err error) {
	saved, _ := c.dir.ReadFile(pendingFile) // a missing or corrupt file is replaced
	if block, _ := pem.Decode(saved); block != nil {
		parsed, _ := x509.ParsePKCS8PrivateKey(block.Bytes)
		if signer, ok := parsed.(*ecdsa.PrivateKey); ok {
			return privateKey{signer, saved}, true, nil
		}
	}
	if key, err = newKey(); err != nil {
		return key, false, err
	}
	if err := files.Replace(c.dir, pendingFile, key.pem, 0o600); err != nil {
		return key, false, fmt.Errorf("identity: %w", err)
	}
	return key, false, nil
}

func (c *Certificate) dropPendingKey() { _ = c.dir.Remove(pendingFile) }

// dropUsedKey removes a pending key that a crash has left next to its certificate. It must not be used again after a revocation.
func (c *Certificate) dropUsedKey(certificateFile []byte) {
	if saved, err := c.dir.ReadFile(pendingFile); err == nil && bytes.Contains(certificateFile, saved) {
		c.dropPendingKey()
	}
}

type privateKey struct {
	signer *ecdsa.PrivateKey
	pem    []byte
}

func newKey() (privateKey, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return privateKey{}, fmt.Errorf("identity: generate a key: %w", err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return privateKey{}, fmt.Errorf("identity: encode key: %w", err)
	}
	return privateKey{key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})}, nil
}
