package main

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

type TenantSpec struct {
	MaxPartitions int `json:"maxPartitions,omitempty" default:"8" minimum:"1"`
}

type TenantStatus struct {
	Admitted int `json:"admitted"` // all partitions that were ever admitted
}

// Tenant has the limit for the namespace with its name.
type Tenant = kind.Object[TenantSpec, TenantStatus]

var tenants = kind.Must(kind.Define[TenantSpec, TenantStatus]("service.example.com/v1", "Tenant")).ClusterScoped()

// ensureTenant creates a tenant's objects at its first write.
func ensureTenant(ctx context.Context, c client.Client, name string) error {
	if _, err := client.For(c, kind.Namespace).CreateOrUpdate(ctx, "", name, func(*corev1.Namespace) error { return nil }); err != nil {
		return err
	}
	_, err := client.For(c, tenants).CreateOrUpdate(ctx, "", name, func(*Tenant) error { return nil })
	return err
}

// limitPartitions rejects a connector that would take its tenant beyond MaxPartitions, also when requests race at different replicas.
func limitPartitions(c client.Client) admission.Plugin {
	return admission.Plugin{Name: "partition-limit", Validate: func(ctx context.Context, r *admission.Request) error {
		added := partitionsOf(r.Object) - partitionsOf(r.Old)
		if added <= 0 {
			return nil
		}

		// The tenant is read first. A connector that the list misses has changed it since, and this request then starts over.
		tenant, err := client.For(c, tenants).Get(ctx, "", r.Namespace)
		if err != nil {
			return err
		}
		existing, err := client.For(c, connectors).List(ctx, client.InNamespace(r.Namespace))
		if err != nil {
			return err
		}
		used := 0
		for _, connector := range existing.Items {
			used += connector.Spec.Partitions
		}

		charge := func(now kind.Instance) (kind.Instance, error) {
			charged := tenants.Copy(now.(*Tenant)) // now has the charges of earlier requests in the same transaction
			charged.Status.Admitted += added
			if total := used + charged.Status.Admitted - tenant.Status.Admitted; total > tenant.Spec.MaxPartitions {
				return nil, admission.Forbidden(r, fmt.Sprintf("%d partitions exceed your limit of %d", total, tenant.Spec.MaxPartitions))
			}
			return charged, nil
		}
		r.With = append(r.With, admission.Beside{Kind: tenants.Kind(), Object: tenant, Change: charge})
		return nil
	}}
}

func partitionsOf(obj kind.Instance) int {
	if connector, ok := obj.(*Connector); ok {
		return connector.Spec.Partitions
	}
	return 0
}
