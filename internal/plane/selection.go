package plane

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/storageversion"
	"github.com/keelson-dev/keelson/internal/unit/agents"
)

const certificateRequests = "certificatesigningrequests.certificates.k8s.io"

// collectKinds combines the selected built-in kinds with the application's.
func (c *Core) collectKinds(builtins Builtins) error {
	selected, err := c.cfg.selectKinds(builtins.Kinds)
	if err != nil {
		return err
	}
	c.narrowed = builtins.Partial || len(selected) < len(builtins.Kinds)
	for i, k := range c.cfg.Kinds {
		if k == nil {
			return fmt.Errorf("keelson: Kinds[%d] is nil", i)
		}
		// Built-in components would mistake it for theirs.
		if slices.ContainsFunc(builtins.Kinds, k.Is) && !slices.ContainsFunc(selected, k.Is) {
			return fmt.Errorf("keelson: Kinds[%d]: %s is built in: add it to APIs instead", i, k)
		}
	}
	var own []*kind.Kind
	if c.agents, own, err = agents.New(c.cfg.Agents, c.cfg.Kinds, c.cfg.Scheduler.Workload); err != nil {
		return fmt.Errorf("keelson: %w", err)
	}
	if c.agents.HasNamespacedUnits() {
		allowUnitResources(selected)
	}
	if c.Kinds, err = kind.NewSet(append(selected, own...)...); err != nil {
		return fmt.Errorf("keelson: Kinds: %w", err)
	}
	c.kindsURL = storageversion.URL(c.Kinds.All()[len(selected):])
	return nil
}

// requiredAPIs returns the built-in resources that are served regardless of Config.APIs, each with the reason.
func (c *Config) requiredAPIs() map[string]string {
	required := map[string]string{}
	add := func(why string, resources ...string) {
		for _, r := range resources {
			required[r] = why
		}
	}
	const rbac = ".rbac.authorization.k8s.io"
	add("every control plane", "namespaces", "events", "events.events.k8s.io", "leases.coordination.k8s.io",
		"roles"+rbac, "rolebindings"+rbac, "clusterroles"+rbac, "clusterrolebindings"+rbac)
	if len(c.Agents) > 0 {
		add("Agents", "configmaps", "secrets", certificateRequests)
		if c.Member != nil || c.DataDir != "" { // from which agents learn of other members, which may join at any time
			add("Agents with Member or DataDir", "endpoints", "endpointslices.discovery.k8s.io")
		}
	}
	return required
}

// selectKinds returns the built-in kinds that Config.APIs selects. Later entries override earlier ones.
func (c *Config) selectKinds(available []*kind.Kind) ([]*kind.Kind, error) {
	required, selected := c.requiredAPIs(), map[string]bool{}
	for i, entry := range c.APIs {
		name, without := strings.CutPrefix(entry, "-")
		found := false
		for _, k := range available {
			resource := k.String()
			if name != "*" && name != resource && name != cmp.Or(k.Group, "core") {
				continue
			}
			isWildcard := name == "*" || name == "core"
			if why := required[resource]; without && why != "" && !isWildcard {
				return nil, fmt.Errorf("keelson: APIs[%d]: %q, but %s needs %s", i, entry, why, resource)
			}
			found, selected[resource] = true, !without
		}
		if without && i == 0 {
			return nil, fmt.Errorf(`keelson: APIs[0]: %q removes from nothing: begin with "*" to start from all`, entry)
		}
		if !found {
			return nil, fmt.Errorf("keelson: APIs[%d]: unknown group or resource %q, want %s", i, name, suggestAPIs(available, name))
		}
	}
	return slices.DeleteFunc(slices.Clone(available), func(k *kind.Kind) bool { return !selected[k.String()] && required[k.String()] == "" }), nil
}

// suggestAPIs returns the resource that a name probably means, or else the valid names.
func suggestAPIs(available []*kind.Kind, name string) string {
	var all []string
	for _, k := range available {
		if name := strings.ToLower(name); name == k.Plural || name == strings.ToLower(k.Name) || slices.Contains(k.ShortNames, name) {
			return k.String()
		}
		all = append(all, k.String())
	}
	slices.Sort(all)
	return `"*", an API group ("core" for v1), or one of ` + strings.Join(slices.Compact(all), ", ")
}

// SelectControllers applies Config.BuiltinControllers to the caller's built-in controllers and those of every control plane.
func (c *Core) SelectControllers(own []Controller) error {
	available := slices.Concat(own, c.coreControllers())
	entries := c.cfg.BuiltinControllers
	if entries == nil {
		entries = []string{"*"}
	}
	selected := map[string]bool{}
	for i, entry := range entries {
		name, without := strings.CutPrefix(entry, "-")
		if without && i == 0 {
			return fmt.Errorf(`keelson: BuiltinControllers[0]: %q removes from nothing: begin with "*" to start from all`, entry)
		}
		var names []string
		for _, b := range available {
			names = append(names, b.Name)
			matches := name == b.Name || (name == "*" && (without || c.Serves(b.For...)))
			if matches {
				selected[b.Name] = !without
			}
		}
		if name != "*" && !slices.Contains(names, name) {
			slices.Sort(names)
			return fmt.Errorf(`keelson: BuiltinControllers[%d]: unknown controller %q, want "*" or one of %s`, i, name, strings.Join(names, ", "))
		}
	}
	c.Controllers = selected
	c.builtin = slices.DeleteFunc(available, func(b Controller) bool { return !selected[b.Name] })
	return nil
}

// CheckControllers reports the resources that the selected controllers lack, and the controllers that agents lack.
func (c *Core) CheckControllers() error {
	var errs []error
	for _, b := range c.builtin {
		if err := c.Require("the controller "+b.Name, slices.Concat(b.For, b.Needs)...); err != nil {
			errs = append(errs, fmt.Errorf(`%w; to do without it, set BuiltinControllers, for example to {"*", "-%s"}`, err, b.Name))
		}
	}
	if len(c.cfg.Agents) > 0 {
		errs = append(errs, c.RequireControllers("Agents", "certificate"))
	}
	return errors.Join(errs...)
}

// missingAPIs returns the given resources that are not served.
func (c *Core) missingAPIs(resources ...string) []string {
	served := c.Kinds.All()
	return slices.DeleteFunc(slices.Clone(resources), func(name string) bool {
		return slices.ContainsFunc(served, func(k *kind.Kind) bool { return k.String() == name })
	})
}

// Serves reports whether all of the given resources are served.
func (c *Core) Serves(resources ...string) bool { return len(c.missingAPIs(resources...)) == 0 }

// Require returns an error that names the resources that a feature needs and that are not served.
func (c *Core) Require(feature string, resources ...string) error {
	if missing := c.missingAPIs(resources...); len(missing) > 0 {
		return fmt.Errorf("keelson: %s needs %s in APIs", feature, strings.Join(missing, ", "))
	}
	return nil
}

// RequireControllers is Require for built-in controllers.
func (c *Core) RequireControllers(feature string, names ...string) error {
	if missing := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return c.Controllers[name] }); len(missing) > 0 {
		return fmt.Errorf("keelson: %s needs %s in BuiltinControllers", feature, strings.Join(missing, ", "))
	}
	return nil
}

// protectUnserved keeps a namespace while the store has objects in it whose kinds are not served. The namespace controller
// cannot delete them, and they would reappear in the next namespace of that name.
func (c *Core) protectUnserved() admission.Plugin {
	return admission.Plugin{Name: "UnservedObjectProtection", Validate: func(ctx context.Context, r *admission.Request) error {
		if !r.Kind.Is(kind.Namespace.Kind()) || (r.Verb != client.Delete && r.Subresource != "finalize") {
			return nil
		}
		prefixes, err := c.Server.Unserved(ctx, r.Name)
		if len(prefixes) > 0 {
			return admission.Forbidden(r, fmt.Sprintf("it holds objects of kinds that are not served now (%s): "+
				"add those to Config.APIs or Config.Kinds first; only package keelson has all built-in kinds", strings.Join(prefixes, ", ")))
		}
		return err
	}}
}
