package agentapi

import (
	"crypto"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"net/netip"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/keelson-dev/keelson/internal/conn/wellknown"
)

const (
	// ReadyLabel is on an agent's object, as "true" or "false". Only the control plane sets it.
	ReadyLabel = "agent.keelson.dev/ready"

	// DrainingLabel is "true" on the object of an agent that takes no new units. Only the control plane sets it.
	DrainingLabel = "agent.keelson.dev/draining"

	// EvacuateLabel is "true" on the object of an agent that an administrator drains. It has the effect of agent.Offer.Evacuate.
	EvacuateLabel = "agent.keelson.dev/evacuate"

	// EphemeralLabel is "true" on an object that is deleted when its agent leaves or is lost.
	EphemeralLabel = "agent.keelson.dev/ephemeral"

	// RunsAnnotation is on an agent's object, and holds State.Runs, separated by commas.
	RunsAnnotation = "agent.keelson.dev/runs"

	// AddressAnnotation is on an agent's Lease, and holds the IP address and port of its server.
	AddressAnnotation = "agent.keelson.dev/address"

	// ClientSigner and ServingSigner are the signer names of agents' certificates.
	ClientSigner  = "agent.keelson.dev/client"
	ServingSigner = "agent.keelson.dev/serving"

	// ServerName is the only name in an agent's serving certificate. No host, node or Service can have it; the subject
	// tells agents apart.
	ServerName = "_agent.keelson.invalid"

	// LeaseNamespace holds agents' Leases.
	LeaseNamespace = metav1.NamespaceSystem

	leasePrefix = "agent."
)

// ID identifies an agent.
type ID struct {
	Resource string // of its object, such as machines.example.com
	Name     string // of its object
	Instance string
}

// User returns the agent's user name.
func (id ID) User() string { return wellknown.AgentUserPrefix + id.Resource + ":" + id.Name }

// Groups returns the groups in the agent's certificates.
func (id ID) Groups() []string {
	return []string{wellknown.AgentGroupPrefix + id.Resource, wellknown.AgentInstancePrefix + id.Instance}
}

// Lease returns the name of the agent's Lease.
func (id ID) Lease() string { return leasePrefix + id.Name + "." + id.Resource }

// NameOfLease returns the name of the agent of a resource that a Lease belongs to, if it does.
func NameOfLease(lease, resource string) (name string, ok bool) {
	if name, ok = strings.CutPrefix(lease, leasePrefix); ok {
		name, ok = strings.CutSuffix(name, "."+resource)
	}
	return name, ok
}

// Validate reports whether an agent can have the name.
func (id ID) Validate() error {
	if msgs := validation.IsDNS1123Subdomain(id.Name); len(msgs) > 0 {
		return fmt.Errorf("the name %q: %s", id.Name, msgs[0])
	}
	if extra := len(id.Lease()) - validation.DNS1123SubdomainMaxLength; extra > 0 {
		return fmt.Errorf("the name has %d characters, want at most %d", len(id.Name), len(id.Name)-extra)
	}
	return nil
}

// Parse returns the ID of the agent that a user represents, if any.
func Parse(user string, groups []string) (id ID, ok bool) {
	agent, ok := wellknown.ParseAgent(user, groups)
	return ID(agent), ok
}

// InstanceOf returns the instance of an agent that joins with a key.
func InstanceOf(key crypto.PublicKey) string {
	der, _ := x509.MarshalPKIXPublicKey(key) // fails only for keys that cannot be in a certificate
	sum := sha256.Sum256(der)
	return fmt.Sprintf("%x", sum[:16])
}

// ValidateAddress reports whether a control plane may connect to an agent at an address.
func ValidateAddress(address string) error {
	if at, err := netip.ParseAddrPort(address); err != nil || (!at.Addr().IsGlobalUnicast() && !at.Addr().IsLoopback()) {
		return fmt.Errorf("the agent's address is %q, want a unicast IP address that is not link-local, and a port", address)
	}
	return nil
}

// TokenGroupPrefix begins every TokenGroup.
const TokenGroupPrefix = "system:bootstrappers:agents:"

// TokenGroup returns the group of the bootstrap tokens for a resource. Such groups cannot contain dots.
func TokenGroup(resource string) string {
	return TokenGroupPrefix + strings.ReplaceAll(resource, ".", ":")
}
