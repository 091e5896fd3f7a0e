package plane

import (
	"context"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/plane/problems"
	"github.com/keelson-dev/keelson/internal/unit/evidence"
	"github.com/keelson-dev/keelson/internal/unit/unitset"
)

// kindsWithSets returns the kind of the sets of each kind of units that has one.
func (c *Core) kindsWithSets() map[*kind.Kind]*kind.Kind {
	all := map[*kind.Kind]*kind.Kind{}
	for _, pool := range c.cfg.Agents {
		for _, units := range pool.Runs {
			if declared := units.Untyped(); declared.Sets != nil {
				all[declared.Kind.Kind()] = declared.Sets
			}
		}
	}
	return all
}

// kindsOf returns the kinds of an evidence.Key, or nil.
func (c *Core) kindsOf(resource string) (units, sets *kind.Kind) {
	for units, sets := range c.kindsWithSets() {
		if units.String() == resource {
			return units, sets
		}
	}
	return nil, nil
}

// admitRequests checks a gateway's counts, which may be nil, and removes those of the sets whose units its user may not dial.
func (c *Core) admitRequests(ctx context.Context, user authn.User, report *evidence.Report) error {
	if report == nil {
		return nil
	}
	if err := report.Validate(); err != nil {
		return err
	}
	units, _ := c.kindsOf(report.Kind)
	ctx = audit.With(ctx, nil)
	allowed := map[string]bool{} // by namespace
	report.Sets = slices.DeleteFunc(report.Sets, func(set evidence.SetReport) bool {
		if units == nil || units.Namespaced != (set.Namespace != "") {
			return true
		}
		if _, known := allowed[set.Namespace]; !known {
			dial := attributes(user, "create", units, set.Namespace, "")
			dial.Subresource = duplex.DialSubresource
			allowed[set.Namespace] = c.allows(ctx, dial)
		}
		return !allowed[set.Namespace]
	})
	return nil
}

// requestTroubles returns the sets that have request problems, and still exist.
func (c *Core) requestTroubles(ctx context.Context) map[adminapi.ProblemObject]problems.SetRequests {
	ctx, cancel := context.WithTimeout(ctx, factTimeout)
	defer cancel()
	all := map[adminapi.ProblemObject]problems.SetRequests{}
	for key, trouble := range c.agents.Evidence.Troubles(time.Now()) {
		_, sets := c.kindsOf(key.Kind)
		if sets == nil {
			continue
		}
		set, err := client.For(c.As("apiserver"), kind.Untyped(sets)).Get(ctx, key.Namespace, key.Name, client.Cached())
		isGone := apierrors.IsNotFound(err)
		if isGone || (err == nil && unitset.Size(set) == 0) { // requests can fail after the controller has seen that
			c.agents.Evidence.Release(key)
		}
		if isGone {
			continue
		}
		requests := problems.SetRequests{Trouble: trouble}
		if err == nil {
			if owner := metav1.GetControllerOf(set); owner != nil {
				requests.Owner = owner.Kind + " " + owner.Name
			}
		}
		all[problems.ObjectOf(sets, key.Namespace, key.Name)] = requests
	}
	return all
}

// explainRequests returns what gateways have reported about an object, if it is a set.
func (c *Core) explainRequests(o adminapi.ProblemObject) []string {
	for units, sets := range c.kindsWithSets() {
		if sets.String() == o.Resource {
			return c.agents.Evidence.Describe(evidence.Key{Kind: units.String(), Namespace: o.Namespace, Name: o.Name}, time.Now())
		}
	}
	return nil
}
