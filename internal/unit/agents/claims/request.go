package claims

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

const (
	maxClaimID = 256

	// ownPrefix begins the labels and annotations by which the control plane knows a unit's set, revision and claim.
	ownPrefix = "agent.keelson.dev/"
)

// claimRequest is a checked agentapi.ClaimRequest.
type claimRequest struct {
	label string // the value of agentapi.ClaimLabel
	wait  time.Duration

	// The patch stays encoded, so that a claim that waits holds little more than its body. Each part continues an open JSON object to its end.
	metadata, fields []byte
}

// claimMetadata is the metadata in the patch of a claim.
type claimMetadata struct {
	Labels      map[string]*string `json:"labels,omitempty"`
	Annotations map[string]*string `json:"annotations,omitempty"`
}

func parseClaim(call *kind.Call, units *kind.Kind) (_ *claimRequest, err error) {
	var sent agentapi.ClaimRequest
	if err := decodeStrictly(call.Body, &sent); err != nil {
		return nil, fmt.Errorf("want a JSON object with the optional fields id, wait and patch: %w", err)
	}
	if len(sent.ID) > maxClaimID {
		return nil, fmt.Errorf("id has %d bytes, want at most %d", len(sent.ID), maxClaimID)
	}
	// The label differs between users, so that no user gets another's unit by guessing an ID.
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %q", call.Object.GetUID(), call.User.Username, cmp.Or(sent.ID, rand.Text())))
	r := &claimRequest{label: fmt.Sprintf("%x", sum[:20])}
	if r.wait, err = time.ParseDuration(cmp.Or(sent.Wait, "0")); err != nil || r.wait < 0 || r.wait > agentapi.MaxClaimWait {
		return nil, fmt.Errorf("wait is %.40q, want a duration between 0s and %s", sent.Wait, agentapi.MaxClaimWait)
	}
	if err := r.parsePatch(sent.Patch, units); err != nil {
		return nil, fmt.Errorf("patch: %w", err)
	}
	return r, nil
}

func (r *claimRequest) parsePatch(patch []byte, units *kind.Kind) error {
	var fields map[string]json.RawMessage
	var metadata claimMetadata
	if err := decodeStrictly(patch, &fields); err != nil {
		return errors.New("want a JSON merge patch, which is an object")
	}
	if _, ok := fields["status"]; ok {
		return errors.New("a claim cannot change the status: change the spec, labels or annotations")
	}
	var version string
	if err := decodeStrictly(fields["apiVersion"], &version); err != nil || (version != "" && version != units.APIVersion()) {
		return fmt.Errorf("apiVersion is %.100s, want the storage version %s", fields["apiVersion"], units.APIVersion())
	}
	if err := decodeStrictly(fields["metadata"], &metadata); err != nil {
		return fmt.Errorf("a claim can change only the labels and annotations in metadata: %w", err)
	}
	delete(fields, "apiVersion")
	delete(fields, "metadata")
	for _, entries := range []map[string]*string{metadata.Labels, metadata.Annotations} {
		for key := range entries {
			if strings.HasPrefix(key, ownPrefix) {
				return fmt.Errorf("%.100s belongs to the control plane: use a key that does not begin with %s", key, ownPrefix)
			}
		}
	}
	if metadata.Labels == nil {
		metadata.Labels = map[string]*string{}
	}
	metadata.Labels[agentapi.ClaimLabel] = &r.label
	r.metadata, r.fields = continuation(metadata), []byte("}")
	if len(fields) > 0 {
		r.fields = continuation(fields)
	}
	return nil
}

// continuation encodes an object that is not empty, with a comma for its opening brace.
func continuation(object any) []byte {
	var out bytes.Buffer
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false) // escaping can make text six times as long
	_ = encoder.Encode(object)   // its parts were decoded from JSON
	out.Bytes()[0] = ','
	return bytes.TrimSpace(out.Bytes())
}

// decodeStrictly leaves into as it is if there is no data.
func decodeStrictly(data []byte, into any) error {
	if len(data) == 0 {
		return nil
	}
	if !json.Valid(data) {
		return errors.New("invalid JSON")
	}
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.DisallowUnknownFields()
	return decoder.Decode(into)
}

// patchFor returns the merge patch that claims a unit, unless the unit has changed.
func (r *claimRequest) patchFor(unit kind.Instance) []byte {
	return fmt.Appendf(nil, `{"metadata":{"resourceVersion":%q%s%s`, unit.GetResourceVersion(), r.metadata, r.fields)
}
