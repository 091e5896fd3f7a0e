package agentapi

import (
	"encoding/base64"
	"fmt"
	"maps"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/validation"
)

const (
	// ReservedPrefix is agent.ReservedLabelPrefix.
	ReservedPrefix = "reserved.keelson.dev/"

	// InstanceAnnotation is on an agent's object, and holds the Origin of the instance that its reserved labels belong to.
	InstanceAnnotation = "agent.keelson.dev/instance"

	// maxConferredBytes limits the labels of a token or a decision, since they travel in certificates.
	maxConferredBytes = 1024
)

// Reserved returns a copy of the reserved labels in a map, or nil.
func Reserved(all map[string]string) (reserved labels.Set) {
	for key, value := range all {
		if strings.HasPrefix(key, ReservedPrefix) {
			if reserved == nil {
				reserved = labels.Set{}
			}
			reserved[key] = value
		}
	}
	return reserved
}

// Unreserved returns a copy of the other labels.
func Unreserved(all map[string]string) labels.Set {
	rest := maps.Clone(all)
	maps.DeleteFunc(rest, func(key, _ string) bool { return strings.HasPrefix(key, ReservedPrefix) })
	return rest
}

// ValidateConferred reports whether a token or a decision can confer labels.
func ValidateConferred(conferred labels.Set) error {
	for _, key := range slices.Sorted(maps.Keys(conferred)) {
		if !strings.HasPrefix(key, ReservedPrefix) {
			return fmt.Errorf("any agent can give itself the label %q: want a key that begins with %s", key, ReservedPrefix)
		}
		if msgs := append(validation.IsQualifiedName(key), validation.IsValidLabelValue(conferred[key])...); len(msgs) > 0 {
			return fmt.Errorf("the label %q: %s", key+"="+conferred[key], msgs[0])
		}
	}
	if size := len(conferred.String()); size > maxConferredBytes {
		return fmt.Errorf("the labels have %d bytes, want at most %d", size, maxConferredBytes)
	}
	return nil
}

// Confer returns the ID with reserved labels in its instance. Every release keeps the instance when it renews a certificate, so the
// labels last as long as the identity does, and the store needs no record of the ephemeral agents that might return.
func (id ID) Confer(conferred labels.Set) ID {
	id.Instance = id.Origin()
	if len(conferred) > 0 {
		id.Instance += "." + base64.RawURLEncoding.EncodeToString([]byte(conferred.String()))
	}
	return id
}

// Origin returns the instance without its labels: the hash of the key with which the agent joined.
func (id ID) Origin() string {
	origin, _, _ := strings.Cut(id.Instance, ".")
	return origin
}

// Conferred returns the labels of Confer.
func (id ID) Conferred() labels.Set {
	_, encoded, _ := strings.Cut(id.Instance, ".")
	text, _ := base64.RawURLEncoding.DecodeString(encoded) // the CA has signed it
	conferred, _ := labels.ConvertSelectorToLabelsMap(string(text))
	return Reserved(conferred)
}
