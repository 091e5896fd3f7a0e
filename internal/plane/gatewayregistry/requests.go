package gatewayregistry

import (
	"context"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/plane/problems"
	"github.com/keelson-dev/keelson/internal/unit/evidence"
	"github.com/keelson-dev/keelson/internal/unit/unitset"
)

// kindsOf returns the kinds of an evidence.Key, or nil.
func (g *Registry) kindsOf(resource string) (units, sets *kind.Kind) {
	for units, sets := range g.setsOf {
		if units.String() == resource {
			return units, sets
		}
	}
	return nil, nil
}

// admitRequests checks a gateway's counts, which may be nil, and removes those of the sets whose units its user may not dial.
func (g *Registry) admitRequests(ctx context.Context, user authn.User, report *evidence.Report) error {
	if report == nil {
		return nil
	}
	if err := report.Validate(); err != nil {
		return err
	}
	units, _ := g.kindsOf(report.Kind)
	ctx = audit.With(ctx, nil)
	allowed := map[string]bool{} // by namespace
	report.Sets = slices.DeleteFunc(report.Sets, func(set evidence.SetReport) bool {
		if units == nil || units.Namespaced != (set.Namespace != "") {
			return true
		}
		if _, known := allowed[set.Namespace]; !known {
			d, err := g.cfg.Authorize(ctx, authz.Attributes{
				User: user, Verb: "create", Namespace: set.Namespace,
				Group: units.Group, Version: units.Version, Resource: units.Plural, Subresource: duplex.DialSubresource,
			})
			allowed[set.Namespace] = err == nil && d.Allowed
		}
		return !allowed[set.Namespace]
	})
	return nil
}

// RequestTroubles returns the sets that have request problems, and still exist.
func (g *Registry) RequestTroubles(ctx context.Context) map[adminapi.ProblemObject]problems.SetRequests {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	all := map[adminapi.ProblemObject]problems.SetRequests{}
	for key, trouble := range g.cfg.Evidence.Troubles(time.Now()) {
		_, sets := g.kindsOf(key.Kind)
		if sets == nil {
			continue
		}
		set, err := client.For(g.cfg.Client, kind.Untyped(sets)).Get(ctx, key.Namespace, key.Name, client.Cached())
		isGone := apierrors.IsNotFound(err)
		if isGone || (err == nil && unitset.Size(set) == 0) { // requests can fail after the controller has seen that
			g.cfg.Evidence.Release(key)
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

// ExplainRequests returns what gateways have reported about an object, if it is a set.
func (g *Registry) ExplainRequests(o adminapi.ProblemObject) []string {
	for units, sets := range g.setsOf {
		if sets.String() == o.Resource {
			return g.cfg.Evidence.Describe(evidence.Key{Kind: units.String(), Namespace: o.Namespace, Name: o.Name}, time.Now())
		}
	}
	return nil
}
