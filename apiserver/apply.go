package apiserver

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	autoscalingv1 "k8s.io/api/autoscaling/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/apimachinery/pkg/util/yaml"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/host/footprint"
)

// apply is server-side apply: it merges a configuration into the object, or makes an object of it.
func (c *call) apply(ctx context.Context) (*client.Response, error) {
	configuration, err := c.configuration(ctx)
	if err != nil {
		return nil, err
	}
	c.applied = true
	dropTrace(configuration)
	for {
		_, err := c.current(ctx)
		if !apierrors.IsNotFound(err) || c.req.Subresource != "" {
			if err != nil {
				return nil, err
			}
			return c.modify(ctx, func(old kind.Instance) (kind.Instance, error) {
				obj, err := c.cache.fields.Apply(ctx, c.kind, c.req.Subresource, old, configuration, c.req.FieldManager, c.req.Force)
				if err != nil {
					return nil, err
				}
				if err := c.checkConfiguration(configuration, true); err != nil {
					return nil, err
				}
				return obj, c.agree(obj)
			})
		}
		resp, err := c.createFrom(ctx, func() (kind.Instance, error) { return c.applyNew(ctx, configuration) })
		if !c.raced {
			return resp, err
		}
	}
}

// applyNew makes an object of the configuration alone.
func (c *call) applyNew(ctx context.Context, configuration map[string]any) (kind.Instance, error) {
	empty := c.kind.New()
	c.kind.Stamp(empty)
	obj, err := c.cache.fields.Apply(ctx, c.kind, "", empty, configuration, c.req.FieldManager, c.req.Force)
	if err != nil {
		return nil, err
	}
	if uid := obj.GetUID(); uid != "" {
		return nil, conflict(c.kind, c.req.Name, "uid mismatch: the provided object specified uid %s, and no existing object was found", uid)
	}
	if err := c.checkConfiguration(configuration, false); err != nil {
		return nil, err
	}
	return obj, c.agree(obj)
}

// checkConfiguration asks the kind's Required about what an apply has sent. A partial configuration may lack required fields.
func (c *call) checkConfiguration(configuration map[string]any, partial bool) error {
	if c.kind.Required == nil {
		return nil
	}
	sent, err := json.Marshal(configuration)
	if err != nil {
		return err
	}
	errs := c.kind.Lacking(sent, c.req.Subresource)
	errs = slices.DeleteFunc(errs, func(e *field.Error) bool { return partial && e.Type == field.ErrorTypeRequired })
	if len(errs) > 0 {
		return invalid(c.kind, c.req.Name, errs)
	}
	return nil
}

// agree checks that a patched object is still the one that the request names. One without a namespace gets it, and a
// cluster-scoped one loses it.
func (c *call) agree(obj kind.Instance) error {
	switch ns := obj.GetNamespace(); {
	case ns == "" || !c.kind.Namespaced:
		obj.SetNamespace(c.req.Namespace)
	case ns != c.req.Namespace:
		return badRequest("the namespace of the provided object does not match the namespace sent on the request")
	}
	switch name := obj.GetName(); {
	case name == "":
		return badRequest("the name of the object (%s based on URL) was undeterminable: name must be provided", c.req.Name)
	case name != c.req.Name:
		return badRequest("the name of the object (%s) does not match the name on the URL (%s)", name, c.req.Name)
	}
	return nil
}

// configuration reads what is applied, and checks what it costs as an object of the kind.
func (c *call) configuration(ctx context.Context) (map[string]any, error) {
	document := c.req.PatchData
	out := plainJSON(document)
	if out == nil {
		var err error
		if out, err = c.yamlConfiguration(ctx); err != nil {
			return nil, err
		}
		if document, err = json.Marshal(out); err != nil {
			return nil, badRequest("error encoding patch: %v", err)
		}
	}
	size := c.server.sizes.JSON(document, c.kind.Sent(c.req.Subresource).GoType())
	if err := size.Check(); err != nil {
		return nil, tooCostly(err)
	}
	return out, charge(ctx, &c.paid.decoding, size.Cost())
}

// yamlConfiguration reads YAML, or JSON as YAML. A key that is there twice is refused or warned of, as the client asks.
func (c *call) yamlConfiguration(ctx context.Context) (map[string]any, error) {
	cost := footprint.YAML(c.req.PatchData).Cost()
	if cost > footprint.MaxCost {
		return nil, tooCostly(footprint.TooCostly(cost))
	}
	if json.Valid(c.req.PatchData) { // Anything else has been charged as YAML when it was received.
		if err := charge(ctx, &c.paid.patching, cost); err != nil {
			return nil, err
		}
	}
	var out map[string]any
	if err := yaml.Unmarshal(c.req.PatchData, &out); err != nil {
		if _, bad := yaml.ToJSON(c.req.PatchData); bad != nil {
			return nil, badRequest("error encoding patch: %v", bad)
		}
		return nil, c.unlessMissing(ctx, badRequest("error decoding patch: %v", err))
	}
	if out == nil {
		return nil, c.unlessMissing(ctx, badRequest("error decoding patch: the configuration is empty"))
	}
	if c.req.FieldValidation == metav1.FieldValidationIgnore {
		return out, nil
	}
	if err := yaml.UnmarshalStrict(c.req.PatchData, &map[string]any{}); err != nil {
		if c.req.FieldValidation != metav1.FieldValidationWarn {
			return nil, c.unlessMissing(ctx, badRequest("error strict decoding patch: %v", err))
		}
		c.ignored = []string{err.Error()}
	}
	return out, nil
}

// applyScale is server-side apply to the scale subresource.
func (c *call) applyScale(ctx context.Context) (*client.Response, error) {
	configuration, err := c.configuration(ctx)
	if err != nil {
		return nil, err
	}
	c.applied = true
	return c.rescale(ctx, func(old *autoscalingv1.Scale) (*autoscalingv1.Scale, error) {
		obj, err := c.cache.scale.Apply(ctx, old, configuration, c.req.FieldManager, c.req.Force)
		if err != nil {
			return nil, err
		}
		scale, ok := obj.(*autoscalingv1.Scale)
		if !ok {
			return nil, apierrors.NewInternalError(fmt.Errorf("apply to %s/scale made a %T", c.kind, obj))
		}
		return scale, c.agree(scale)
	})
}
