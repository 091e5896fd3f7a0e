package gatewayapi

import (
	"crypto/tls"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/keelson-dev/keelson/internal/conn/wellknown"
)

const (
	// UserPrefix followed by a gateway's name is its user name. Its only group is wellknown.GatewayGroup.
	UserPrefix = "system:gateway:"

	// TokenGroup is the group of the bootstrap tokens for gateways.
	TokenGroup = "system:bootstrappers:gateways"

	// Signer is the signer name of gateways' certificates.
	Signer = "gateway.keelson.dev/client"
)

// CertificateDir returns where a gateway keeps its certificates. A member or an agent with the same data directory has its own in pki.
func CertificateDir(dataDir string) string { return filepath.Join(dataDir, "gateway-pki") }

// SavedName returns the name in the certificate of a data directory, or "" if it has none that can be read.
func SavedName(dataDir string) string {
	file := filepath.Join(CertificateDir(dataDir), "client.pem") // package certrotation writes it
	cert, err := tls.LoadX509KeyPair(file, file)
	if err != nil || cert.Leaf == nil {
		return ""
	}
	return strings.TrimPrefix(cert.Leaf.Subject.CommonName, UserPrefix)
}

// NameOf returns the name of the joined gateway that a user represents, if any.
func NameOf(user string, groups []string) (name string, ok bool) {
	name, ok = strings.CutPrefix(user, UserPrefix)
	return name, ok && slices.Contains(groups, wellknown.GatewayGroup)
}

// ValidateName returns an error if no gateway can have the name.
func ValidateName(name string) error {
	if messages := validation.IsDNS1123Subdomain(name); len(messages) > 0 {
		return fmt.Errorf("the name %q: %s", name, messages[0])
	}
	if longest := validation.DNS1123SubdomainMaxLength - len(leasePrefix); len(name) > longest {
		return fmt.Errorf("the name has %d characters, want at most %d", len(name), longest)
	}
	return nil
}
