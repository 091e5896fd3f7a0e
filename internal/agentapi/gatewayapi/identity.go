package gatewayapi

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/keelson-dev/keelson/internal/conn/wellknown"
)

const (
	// UserPrefix and a gateway's name are its user, whose only group is wellknown.GatewayGroup.
	UserPrefix = "system:gateway:"

	// TokenGroup is the group of the bootstrap tokens for gateways.
	TokenGroup = "system:bootstrappers:gateways"

	// Signer is the signer name of gateways' certificates.
	Signer = "gateway.keelson.dev/client"
)

// CertificateDir returns where a gateway keeps its certificates. A member or an agent with the same data directory has its own in pki.
func CertificateDir(dataDir string) string { return filepath.Join(dataDir, "gateway-pki") }

// NameOf returns the name of the gateway that a user is, if it is one that has joined.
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
