package clusterroleaggregation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

// Config adjusts the controller.
type Config struct {
	Workers int // how many roles are made side by side; 0 means 2
}

type reconciler struct {
	client client.Client
	roles  *controller.Informer[*rbacv1.ClusterRole]
}

// New registers the controller with a manager.
func New(m *controller.Manager, cfg Config) error {
	switch {
	case m == nil:
		return errors.New("clusterroleaggregation: the manager is nil")
	case cfg.Workers < 0:
		return fmt.Errorf("clusterroleaggregation: Config.Workers is %d, must not be negative", cfg.Workers)
	case cfg.Workers == 0:
		cfg.Workers = 2
	}
	r := &reconciler{client: m.Client(), roles: controller.InformerFor(m, kind.ClusterRole)}
	_, err := controller.New(m, "clusterroleaggregation", r, controller.Config{Workers: cfg.Workers}, controller.Watches(kind.ClusterRole, r.aggregated))
	return err
}

// aggregated are the roles that are made of others: any of them may have to do with any role.
func (r *reconciler) aggregated(*rbacv1.ClusterRole) []controller.Key {
	var out []controller.Key
	for _, role := range r.roles.List() {
		if role.AggregationRule != nil {
			out = append(out, controller.Key{Name: role.Name})
		}
	}
	return out
}

// Reconcile implements controller.Reconciler.
func (r *reconciler) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	role, ok := r.roles.Get("", key.Name)
	if !ok || role.AggregationRule == nil {
		return controller.Result{}, nil
	}
	rules, err := collect(role, r.roles.List())
	if err != nil {
		return controller.Result{}, controller.Terminal(err)
	}
	if equality.Semantic.DeepEqual(rules, role.Rules) {
		return controller.Result{}, nil
	}
	// The version keeps the rules from a role that has lost its aggregation rule meanwhile: nothing would remove them again.
	meta := metav1.ObjectMeta{Name: role.Name, UID: role.UID, ResourceVersion: role.ResourceVersion}
	wanted := &rbacv1.ClusterRole{ObjectMeta: meta, Rules: rules}
	_, err = client.For(r.client, kind.ClusterRole).Apply(ctx, wanted, client.ManagedBy("clusterrole-aggregation-controller"), client.Force())
	if apierrors.IsConflict(err) || apierrors.IsNotFound(err) {
		return controller.Result{}, nil // it has changed or is gone, and that event follows
	}
	return controller.Result{}, err
}

// collect is the union of the rules of the roles that one selects.
func collect(role *rbacv1.ClusterRole, all []*rbacv1.ClusterRole) ([]rbacv1.PolicyRule, error) {
	all = slices.SortedFunc(slices.Values(all), func(a, b *rbacv1.ClusterRole) int { return strings.Compare(a.Name, b.Name) })
	rules := []rbacv1.PolicyRule{}
	for i := range role.AggregationRule.ClusterRoleSelectors {
		selector, err := metav1.LabelSelectorAsSelector(&role.AggregationRule.ClusterRoleSelectors[i])
		if err != nil {
			return nil, fmt.Errorf("ClusterRole %s: aggregationRule.clusterRoleSelectors[%d]: %w", role.Name, i, err)
		}
		for _, other := range all {
			if other.Name == role.Name || !selector.Matches(labels.Set(other.Labels)) {
				continue
			}
			for _, rule := range other.Rules {
				if !slices.ContainsFunc(rules, func(has rbacv1.PolicyRule) bool { return equality.Semantic.DeepEqual(has, rule) }) {
					rules = append(rules, rule)
				}
			}
		}
	}
	return rules, nil
}
