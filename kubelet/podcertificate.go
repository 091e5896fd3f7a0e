package kubelet

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strconv"
	"strings"
	"time"

	certificatesv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/node/podstate"
)

// certificateRetry is how often the kubelet checks a request: a signer is a third-party controller, and may be slow.
const certificateRetry = 2 * time.Second

// podCertificate is one of a pod's certificates. The kubelet keeps it only in memory, and requests a new one after a restart.
type podCertificate struct {
	key, chain string // PEM; empty before the first is issued
	renewAt    time.Time
	end        time.Time
	jumps      int64 // volumes.clockJumps when it was last checked

	asked    string // the name of the pending request, if any
	askedKey string
}

// certificate adds the certificate that a signer has issued to the pod. A valid certificate stays in place while its replacement is
// pending.
func (p *payload) certificate(number int, src *corev1.PodCertificateProjection, m fs.FileMode) error {
	v := p.volumes
	id := path.Join(string(p.pod.UID), p.volume, strconv.Itoa(number))
	v.mu.Lock()
	c := v.issued[id]
	if c == nil {
		c = &podCertificate{}
		v.issued[id] = c // a pod has one step at a time, so there is no other writer
	}
	v.mu.Unlock()
	now := time.Now()
	if jumps := v.clockJumps.Load(); c.jumps != jumps {
		c.jumps, c.renewAt = jumps, time.Time{}
	}
	if !now.Before(c.renewAt) {
		err := v.renew(p.ctx, p.pod, src, c)
		if err != nil && !now.Before(c.end) {
			return fmt.Errorf("podCertificate of signer %s: %w", src.SignerName, err)
		}
		if err != nil {
			p.again = podstate.Earliest(p.again, now.Add(certificateRetry))
		}
	}
	if now.Before(c.renewAt) {
		p.again = podstate.Earliest(p.again, c.renewAt)
	}
	for _, f := range []struct{ path, text string }{
		{src.CredentialBundlePath, c.key + c.chain}, {src.KeyPath, c.key}, {src.CertificateChainPath, c.chain},
	} {
		if f.path == "" {
			continue
		}
		if err := p.add(f.path, []byte(f.text), m); err != nil {
			return err
		}
	}
	return nil
}

// renew requests a certificate, or checks the pending request. It returns an error if there is no response yet.
func (v *volumes) renew(ctx context.Context, pod *corev1.Pod, src *corev1.PodCertificateProjection, c *podCertificate) error {
	requests := client.For(v.client, kind.PodCertificateRequest)
	if c.asked == "" {
		key, err := newKey(src.KeyType)
		if err != nil {
			return err
		}
		request, err := v.certificateRequest(ctx, pod, src, key)
		if err != nil {
			return err
		}
		der, err := x509.MarshalPKCS8PrivateKey(key)
		if err != nil {
			return err
		}
		if request, err = requests.Create(ctx, request); err != nil {
			return err
		}
		c.asked, c.askedKey = request.Name, string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
	}
	request, err := requests.Get(ctx, pod.Namespace, c.asked)
	if apierrors.IsNotFound(err) {
		c.asked = "" // the request was too old, and has been cleaned up
	}
	if err != nil {
		return err
	}
	for _, cond := range request.Status.Conditions {
		if cond.Status == metav1.ConditionTrue && (cond.Type == certificatesv1.PodCertificateRequestConditionTypeDenied || cond.Type == certificatesv1.PodCertificateRequestConditionTypeFailed) {
			return fmt.Errorf("podcertificaterequest %s: %s: %s: %s", request.Name, cond.Type, cond.Reason, cond.Message)
		}
	}
	s := &request.Status
	if s.CertificateChain == "" || s.NotAfter == nil {
		return fmt.Errorf("podcertificaterequest %s waits for its signer", request.Name)
	}
	c.key, c.chain, c.end, c.asked, c.askedKey = c.askedKey, strings.Join(certificatesIn(s.CertificateChain), ""), s.NotAfter.Time, "", ""
	c.renewAt = c.end
	if s.BeginRefreshAt != nil {
		c.renewAt = s.BeginRefreshAt.Time
	}
	return nil
}

// certificateRequest returns the request that a kubelet may send for its pod: the API server compares it with the pod.
func (v *volumes) certificateRequest(ctx context.Context, pod *corev1.Pod, src *corev1.PodCertificateProjection, key crypto.Signer) (*certificatesv1.PodCertificateRequest, error) {
	stub, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
	if err != nil {
		return nil, err
	}
	account, err := client.For(v.client, kind.ServiceAccount).Get(ctx, pod.Namespace, pod.Spec.ServiceAccountName)
	if err != nil {
		return nil, err
	}
	node, err := client.For(v.client, kind.Node).Get(ctx, "", v.name)
	if err != nil {
		return nil, err
	}
	return &certificatesv1.PodCertificateRequest{
		ObjectMeta: metav1.ObjectMeta{Namespace: pod.Namespace, GenerateName: "req-"},
		Spec: certificatesv1.PodCertificateRequestSpec{
			SignerName: src.SignerName, PodName: pod.Name, PodUID: pod.UID, ServiceAccountName: account.Name, ServiceAccountUID: account.UID,
			NodeName: types.NodeName(node.Name), NodeUID: node.UID, MaxExpirationSeconds: src.MaxExpirationSeconds, StubPKCS10Request: stub,
			UnverifiedUserAnnotations: src.UserAnnotations,
		},
	}, nil
}

// newKey generates a key of one of the types that the API supports.
func newKey(name string) (crypto.Signer, error) {
	switch name {
	case "RSA3072":
		return rsa.GenerateKey(rand.Reader, 3072)
	case "RSA4096":
		return rsa.GenerateKey(rand.Reader, 4096)
	case "ECDSAP256":
		return ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	case "ECDSAP384":
		return ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	case "ECDSAP521":
		return ecdsa.GenerateKey(elliptic.P521(), rand.Reader)
	case "ED25519":
		_, key, err := ed25519.GenerateKey(rand.Reader)
		return key, err
	}
	return nil, errors.New("keyType " + strconv.Quote(name) + ": want RSA3072, RSA4096, ECDSAP256, ECDSAP384, ECDSAP521 or ED25519")
}
