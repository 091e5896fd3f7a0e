package devices

import (
	"fmt"
	"slices"
	"strings"

	resourcev1 "k8s.io/api/resource/v1"
)

// constraint is a constraint of a claim, with the state of the devices chosen so far. Devices are removed in reverse order.
type constraint struct {
	attribute string
	distinct  bool
	requests  []string   // by name; empty means all
	so        [][]string // matchAttribute: the values common to the first 1, 2, ... devices; distinctAttribute: each device's values
}

func newConstraint(c *resourcev1.DeviceConstraint) *constraint {
	if c.MatchAttribute != nil {
		return &constraint{attribute: string(*c.MatchAttribute), requests: c.Requests}
	}
	return &constraint{attribute: string(deref(c.DistinctAttribute)), distinct: true, requests: c.Requests}
}

// concerns reports whether the constraint applies to a request, or to one of its subrequests.
func (c *constraint) concerns(w *wish) bool {
	return len(c.requests) == 0 || slices.Contains(c.requests, w.name) || slices.Contains(c.requests, w.request)
}

// add adds a device if the constraint allows it.
func (c *constraint) add(d *stocked) bool {
	has := attributeValues(d, c.attribute)
	if !c.distinct && len(c.so) > 0 {
		has = common(has, c.so[len(c.so)-1])
	}
	if len(has) == 0 || (c.distinct && slices.ContainsFunc(c.so, func(other []string) bool { return len(common(has, other)) > 0 })) {
		return false
	}
	c.so = append(c.so, has)
	return true
}

// drop removes the last device.
func (c *constraint) drop() { c.so = c.so[:len(c.so)-1] }

func common(a, b []string) []string {
	var out []string
	for _, v := range a {
		if slices.Contains(b, v) {
			out = append(out, v)
		}
	}
	return out
}

// attributeValues returns the values of an attribute with their type, or none if the device lacks it. The name is DOMAIN/ID.
func attributeValues(d *stocked, name string) []string {
	a, ok := d.Attributes[resourcev1.QualifiedName(name)]
	if domain, id, _ := strings.Cut(name, "/"); !ok && domain == d.id.Driver {
		a, ok = d.Attributes[resourcev1.QualifiedName(id)]
	}
	if !ok {
		return nil
	}
	switch {
	case a.IntValue != nil:
		return typed("int", *a.IntValue)
	case a.BoolValue != nil:
		return typed("bool", *a.BoolValue)
	case a.StringValue != nil:
		return typed("string", *a.StringValue)
	case a.VersionValue != nil:
		return typed("version", *a.VersionValue)
	}
	return slices.Concat(typed("int", a.IntValues...), typed("bool", a.BoolValues...), typed("string", a.StringValues...), typed("version", a.VersionValues...))
}

func typed[T any](of string, values ...T) []string {
	out := make([]string, len(values))
	for i, v := range values {
		out[i] = fmt.Sprintf("%s:%v", of, v)
	}
	return out
}
