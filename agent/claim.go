package agent

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// ClaimLabel is on each unit that has been claimed, and cannot be changed or removed. Its value is opaque.
const ClaimLabel = agentapi.ClaimLabel

// ErrNoFreeUnit means that [Claim] has found no unit in time, or that the set can never have one.
//
// Its status is 429 if the wait is over, or if 1,000 claims wait for the set on this member of the control plane, or 10,000 for all sets of
// its kind. It is 400 if the set is scaled to 0 or is being deleted, is an array or is ordered with data, or has a template that is busy or
// suspended.
var ErrNoFreeUnit = errors.New("no free unit")

// ClaimRequest specifies the set from which [Claim] takes a unit.
type ClaimRequest struct {
	// Namespace and Set name the set.
	Namespace, Set string

	// ID makes the claim idempotent: the same user gets the same unit again, unchanged, until the unit has ended or is deleted. It is at
	// most 256 bytes long. Empty means that each call claims another unit.
	ID string

	// Wait is how long to wait for a unit if none is free, at most 50 seconds. 0 means not at all.
	Wait time.Duration
}

// Claim takes a ready unit of a set that is not busy, changes it and returns it, in one request. The unit stays in its set, and counts
// as busy until it is deleted. Only the fields Kind and Sets of the argument units are used. Without such a unit, the error matches
// [ErrNoFreeUnit]. See docs/claims.md.
//
// change is called once, with an empty unit. The labels, annotations and fields of the spec that it sets are merged into the claimed
// unit, so only a pointer field can be set to zero. Nil means no change. The caller needs the verb create on the set's subresource
// keelson-claim, and no permission for the units.
//
// Claim takes updated units first, then old ones, then sleeping ones, then those that have yet to prove a new template.
// Last come those on agents that have missed a heartbeat, or take no new units. SetSpec.MinReadySeconds does not apply. Each member of
// the control plane serves its waiting claims in order of arrival.
//
// A claimed unit that fails or is unavailable causes no back-off and fails no rollout, since its spec is no longer the template's.
func Claim[U kind.Instance](ctx context.Context, c client.Client, units Units[U], req ClaimRequest, change func(U)) (unit U, err error) {
	k := units.Kind.Kind()
	if k == nil || units.Sets == nil || req.Set == "" {
		return unit, errors.New("agent: Claim: Units.Kind, Units.Sets and ClaimRequest.Set are required")
	}
	request := agentapi.ClaimRequest{ID: req.ID, Wait: req.Wait.String()}
	if change != nil {
		if request.Patch, err = patchOf(units.Kind, change); err != nil {
			return unit, fmt.Errorf("agent: Claim: %w", err)
		}
	}
	body, _ := json.Marshal(request) // the patch is valid JSON
	body, err = client.For(c, kind.Untyped(units.Sets)).Post(ctx, req.Namespace, req.Set, agentapi.ClaimSubresource, body)
	if apierrors.HasStatusCause(err, agentapi.NoFreeUnit) {
		return unit, fmt.Errorf("%w: %w", ErrNoFreeUnit, err)
	}
	if err != nil {
		return unit, err
	}
	claimed := units.Kind.New()
	if err := json.Unmarshal(body, claimed); err != nil {
		return unit, fmt.Errorf("agent: Claim: the response is no %s: %w", k.Name, err)
	}
	return claimed, nil
}

// patchOf returns the effect of change on an empty unit, as a JSON merge patch.
func patchOf[U kind.Instance](t kind.Type[U], change func(U)) ([]byte, error) {
	unit := t.New()
	before, err := documentOf(unit)
	if err != nil {
		return nil, err
	}
	unit.SetLabels(map[string]string{})
	unit.SetAnnotations(map[string]string{})
	change(unit)
	after, err := documentOf(unit)
	if err != nil {
		return nil, err
	}
	dropEqual(after, before)
	after["apiVersion"] = t.Kind().APIVersion() // the server rejects any version other than its own
	return json.Marshal(after)
}

func documentOf(unit kind.Instance) (document map[string]any, err error) {
	data, err := json.Marshal(unit)
	if err != nil {
		return nil, err
	}
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()
	err = decoder.Decode(&document)
	return document, err
}

// dropEqual removes from a JSON object the fields that are equal in base, and its nulls, which would remove a field.
func dropEqual(object, base map[string]any) {
	for key, value := range object {
		if value == nil || reflect.DeepEqual(value, base[key]) {
			delete(object, key)
		} else if nested, ok := value.(map[string]any); ok {
			nestedBase, _ := base[key].(map[string]any)
			dropEqual(nested, nestedBase)
		}
	}
}
