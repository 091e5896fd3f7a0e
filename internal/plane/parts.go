package plane

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/assembly"
	"github.com/keelson-dev/keelson/internal/kubernetes/ownkinds"
	"github.com/keelson-dev/keelson/internal/plane/systemobjects"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/unit/agents"
)

const crdResource = "customresourcedefinitions.apiextensions.k8s.io"

// addParts fills in the fields that Parts stands for, except the roles, which need the served kinds.
func (c *Config) addParts(plan *assembly.Plan) error {
	var mergeErr error
	c.Agents, mergeErr = assembly.MergeAgents(plan, c.Agents, func(a *agents.Config) assembly.Pool {
		return assembly.Pool{Kind: &a.Kind, Offer: &a.Offer, Runs: &a.Runs}
	})
	var tagsErr error
	c.Kinds, tagsErr = ownkinds.Tagged(plan.MergeKinds(c.Kinds))
	c.Controllers = slices.Concat(c.Controllers, plan.Controllers)
	c.Admission = slices.Concat(c.Admission, plan.Admission)
	if err := errors.Join(plan.Err(), mergeErr, tagsErr); err != nil {
		return fmt.Errorf("keelson: %w", err)
	}
	return nil
}

// setsOf returns the kind of the sets of a kind of units, or nil.
func (c *Config) setsOf(k *kind.Kind) *kind.Kind {
	for _, a := range c.Agents {
		for _, units := range a.Runs {
			if declared := units.Untyped(); k.Is(declared.Kind.Kind()) {
				return declared.Sets
			}
		}
	}
	return nil
}

// completeParts performs the steps that need the served kinds, and reports all remaining errors.
func (c *Core) completeParts(plan *assembly.Plan) error {
	if plan.Gateway != nil {
		c.agents.SetGateway(plan.Gateway.Units)
	}
	if err := errors.Join(c.checkCRDs(plan), c.addRoles(plan), c.tryControllers(plan)); err != nil {
		return fmt.Errorf("keelson: Parts: %w", err)
	}
	return nil
}

// mayCome reports whether a CRD may later provide a kind that is not served. In an API group that is already served, the application has
// more likely forgotten to list the kind, so its CRD must be in the manifest.
func (c *Core) mayCome(k *kind.Kind) bool {
	groupIsServed := slices.ContainsFunc(c.Kinds.All(), func(served *kind.Kind) bool { return served.Group == k.Group })
	return c.Serves(crdResource) && (!groupIsServed || c.manifest.HasCRD(k))
}

// checkCRDs rejects a kind that both a part and the manifest provide. The CRD would never be established.
func (c *Core) checkCRDs(plan *assembly.Plan) error {
	var errs []error
	for _, k := range plan.Kinds() {
		if c.manifest.HasCRD(k) {
			errs = append(errs, fmt.Errorf("%s also has a CRD in Manifest: remove that, "+
				"or list the controller's Register in Controllers", k))
		}
	}
	return errors.Join(errs...)
}

// addRoles adds the parts' roles to the manifest.
func (c *Core) addRoles(plan *assembly.Plan) error {
	server := assembly.Server{Kinds: c.Kinds, MayCome: c.mayCome, SetsOf: c.cfg.setsOf, IsAgents: c.agents.Has}
	var documents []string
	var errs []error
	for _, role := range plan.Roles {
		objects, err := role.Objects(server)
		errs = append(errs, err)
		for _, obj := range objects {
			document, err := json.Marshal(obj)
			documents, errs = append(documents, string(document)), append(errs, err)
		}
	}
	if err := errors.Join(errs...); err != nil || len(documents) == 0 {
		return err
	}
	roles, err := systemobjects.ParseManifest(c.Kinds, "---\n"+strings.Join(documents, "\n---\n"))
	if err != nil {
		return err
	}
	c.manifest, err = c.manifest.Join(roles)
	return err
}

// tryControllers registers the parts' controllers with a manager that never runs. Otherwise their errors would appear only once the store
// is open, and a kind that nothing serves would only be logged.
func (c *Core) tryControllers(plan *assembly.Plan) error {
	if len(plan.Controllers) == 0 {
		return nil
	}
	m, err := controller.NewManager(c.Client(), controller.ManagerConfig{})
	if err != nil {
		return err
	}
	var errs []error
	for _, register := range plan.Controllers {
		errs = append(errs, register(m))
	}
	for _, k := range private.Of(m).Watched() {
		if _, served := c.Kinds.Find(k); !served && !c.mayCome(k) {
			errs = append(errs, fmt.Errorf("a controller watches %s of %s, which is not served: %s",
				k.Name, k.APIVersion(), assembly.HowToServe))
		}
	}
	return errors.Join(errs...)
}
