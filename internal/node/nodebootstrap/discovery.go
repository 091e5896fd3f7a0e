package nodebootstrap

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/clusterinfo"
)

// discover fetches the cluster's CA from a server that is not verified yet, and checks it against the configured hash
// and the CAs that the node has saved.
func (id *Identity) discover(ctx context.Context) (*x509.Certificate, error) {
	servers := id.cfg.Servers
	others := slices.Concat(servers[1:], id.savedServers())
	c, err := https.New(https.Config{Server: servers[0], Servers: others, Insecure: true, Dial: id.Dial})
	if err != nil {
		return nil, err
	}
	defer func() { _ = c.Close() }()
	info, err := client.For(c, kind.ConfigMap).Get(ctx, metav1.NamespacePublic, clusterinfo.Name)
	if err != nil && id.bypassesProxy() {
		info, err = client.For(c, kind.ConfigMap).Get(ctx, metav1.NamespacePublic, clusterinfo.Name)
	}
	switch {
	case apierrors.IsNotFound(err) || apierrors.IsForbidden(err) || apierrors.IsUnauthorized(err):
		return nil, fmt.Errorf("the cluster at %s accepts no joins yet; use %s first: %w", servers[0], id.cfg.Joiner.TokenSource, err)
	case isUnavailable(err):
		return nil, fmt.Errorf("get the cluster's CA: %w", err)
	case err != nil:
		return nil, fmt.Errorf("Servers: none of %s answers; want the address of a control plane that other machines reach: %w",
			strings.Join(servers, ", "), unreachableError{err})
	}
	found, err := https.ParseKubeconfig([]byte(info.Data[clusterinfo.Kubeconfig]))
	if err != nil {
		return nil, fmt.Errorf("configmap %s: %w", info.Name, err)
	}
	ca, err := caIn(found.CAData, id.cfg.CAHash)
	if saved := id.savedTrust(); err != nil && saved.knows(id.cfg.CAHash) { // the hash is of a retired CA
		ca, err = caIn(found.CAData, pki.KeyHash(saved.anchors[0]))
	}
	if err != nil {
		return nil, fmt.Errorf("CAHash: it does not match this cluster's CA: check Servers, and compare it with Cluster.CAHash "+
			`or the --ca-hash that "token create" prints: %w`, err)
	}
	return ca, nil
}

var errOtherCA = errors.New("its CA has another hash")

// caIn returns the certificate in a PEM bundle whose key has the given hash. No other certificate may be trusted.
func caIn(bundle []byte, hash string) (*x509.Certificate, error) {
	var found []string
	for block, rest := pem.Decode(bundle); block != nil; block, rest = pem.Decode(rest) {
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("its CA: %w", err)
		}
		got := pki.KeyHash(cert)
		if strings.EqualFold(got, hash) {
			return cert, nil
		}
		found = append(found, got)
	}
	if len(found) == 0 {
		return nil, fmt.Errorf("it has no CA certificate, want one with the hash %s", hash)
	}
	return nil, fmt.Errorf("%w: %s, want %s", errOtherCA, strings.Join(found, ", "), hash)
}

func encodeCA(cert *x509.Certificate) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw})
}
