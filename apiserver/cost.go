package apiserver

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/internal/budget"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/packed"
	"github.com/keelson-dev/keelson/internal/host/footprint"
)

// charge waits for the memory that the next step of a request needs. A step that is repeated after a conflict is charged once: paid is the
// amount that it has been charged so far.
func charge(ctx context.Context, paid *int64, cost int64) error {
	more := cost - *paid
	*paid = max(*paid, cost)
	return budget.From(ctx).Charge(ctx, more)
}

// chargeCaller opens the hold for a write or transaction that a kind.Handler makes for a caller on the network, and admits its patches as
// if that caller had sent them. For any other write, the hold is nil.
func (s *Server) chargeCaller(ctx context.Context, reqs ...*client.Request) (context.Context, *budget.Hold, error) {
	caller := budget.CallerOf(ctx)
	if caller == nil {
		return ctx, nil, nil
	}
	ctx, hold := caller.Write(ctx)
	for _, req := range reqs {
		if err := s.admitPatch(ctx, req); err != nil {
			hold.Close()
			return ctx, nil, err
		}
	}
	return ctx, hold, nil
}

func (s *Server) admitPatch(ctx context.Context, req *client.Request) error {
	if req == nil || len(req.PatchData) == 0 {
		return nil
	}
	if req.PatchType == types.ApplyYAMLPatchType && !json.Valid(req.PatchData) {
		cost := footprint.YAML(req.PatchData).Cost()
		if cost > footprint.MaxCost {
			return badRequest("patch: %v", footprint.TooCostly(cost))
		}
		return budget.From(ctx).Charge(ctx, cost)
	}
	size := s.sizes.JSON(req.PatchData, nil)
	if err := size.Check(); err != nil {
		return badRequest("patch: %v", err)
	}
	return budget.From(ctx).Charge(ctx, size.Cost())
}

// charges holds the amounts that the steps of a call have been charged.
type charges struct{ stored, patching, decoding, preparing int64 }

// chargeStored charges a write for the object that it changes, which may cost far more than the request's body.
func (c *call) chargeStored(ctx context.Context, e *entry) error {
	const cheapDelete = 1 << 20 // The objects of a collection are deleted a few at a time, so their costs do not add up.
	if !writes(c.req.Verb) || c.paid.stored > 0 || budget.From(ctx) == nil {
		return nil
	}
	cost := e.cost
	if cost == 0 {
		raw, _ := packed.Open(nil, e.raw) // it has been decoded before
		cost = c.server.sizes.Stored(raw, c.cache.kind.GoType()).Cost()
	}
	if c.req.Verb == client.DeleteCollection && cost < cheapDelete {
		return nil
	}
	return charge(ctx, &c.paid.stored, cost)
}

// admitDocument checks JSON that a patch or an apply has produced, before it is decoded as a kind. original returns the JSON that was
// patched, and is nil if there is none.
func (c *call) admitDocument(ctx context.Context, document []byte, as reflect.Type, original func() ([]byte, error)) error {
	size := c.server.sizes.JSON(document, as)
	if len(document) > maxObjectBytes || size.Check() != nil {
		var before []byte
		if original != nil {
			before, _ = original() // If it cannot be encoded, the plain limits apply.
		}
		if len(document) > max(maxObjectBytes, len(before)) {
			return tooLarge(len(document), maxObjectBytes)
		}
		if err := size.CheckGrowth(c.server.sizes.JSON(before, as)); err != nil {
			return tooCostly(err)
		}
	}
	return charge(ctx, &c.paid.decoding, size.Cost()-c.paid.stored)
}

// admitObject checks what defaulting and validating a decoded object will cost. old is nil for a create.
func (c *call) admitObject(ctx context.Context, obj, old kind.Instance) error {
	var cost int64
	if custom := c.kind.Custom; custom != nil && custom.SchemaCost != nil {
		if cost = custom.SchemaCost(obj); cost > footprint.MaxCost && (old == nil || cost > custom.SchemaCost(old)) {
			return tooCostly(fmt.Errorf("the defaults of its schema and its lists of type set would take more than %d MiB of memory: "+
				"use shorter lists", footprint.MaxCost>>20))
		}
	} else if limit := strategyOf(c.kind).maxCompileCost; limit > 0 {
		var err *field.Error
		if cost, err = footprint.Expressions(obj, old, limit); err != nil {
			return invalid(c.kind, obj.GetName(), field.ErrorList{err})
		}
	}
	return charge(ctx, &c.paid.preparing, cost)
}

// checkStored checks the stored form of an object, so that whatever is stored can be decoded, listed and written again. An object that an
// earlier release has stored may stay as far above a limit as it is, and can always be deleted. old is nil for a create.
func (c *call) checkStored(old *entry, raw []byte) error {
	if c.req.Verb == client.Delete || c.req.Verb == client.DeleteCollection || c.req.Subresource == subEviction {
		return nil
	}
	if err := c.server.checkSize(raw); err != nil && (old == nil || len(raw) > packed.Size(old.raw)) {
		return err
	}
	estimate := c.server.sizes.Stored
	if c.req.WantForms { // It has come over HTTP, so its body or the patched document has been scanned.
		estimate = c.server.sizes.Rescanned
	}
	size := estimate(raw, c.cache.kind.GoType())
	c.cost = size.Cost()
	if size.Check() == nil && size.Unreadable == nil {
		return nil
	}
	before := c.storedSize(old)
	if size.Unreadable != nil && before.Unreadable == nil {
		return badRequest("clients could not read the object as JSON: %v", size.Unreadable)
	}
	if err := size.CheckGrowth(before); err != nil {
		return tooCostly(err)
	}
	return nil
}

// storedSize estimates an entry's object as it would be stored now, with the defaults that it has gained since it was written.
func (c *call) storedSize(e *entry) footprint.Size {
	if e != nil && e.stored != nil {
		e = e.stored
	}
	if e == nil || e.obj == nil {
		return footprint.Size{}
	}
	obj := kind.Shallow(e.obj)
	obj.SetResourceVersion("")
	raw, _ := c.cache.kind.Encode(obj) // If it cannot be encoded, the plain limits apply.
	return c.server.sizes.Stored(raw, c.cache.kind.GoType())
}

// tooCostly is the response to an object that exceeds a limit of package footprint.
func tooCostly(err error) error {
	if footprint.IsMalformed(err) {
		return badRequest("%v", err)
	}
	return status(http.StatusRequestEntityTooLarge, metav1.StatusReasonRequestEntityTooLarge, "the object is too large: %v", err)
}
