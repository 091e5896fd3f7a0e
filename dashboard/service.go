package dashboard

import (
	"context"
	"slices"

	discoveryv1 "k8s.io/api/discovery/v1"
)

const slicesResource = "endpointslices.discovery.k8s.io"

// wireEndpoint is the part of an EndpointSlice's endpoint that decides the health of its Service.
type wireEndpoint struct {
	Conditions struct{ Ready *bool }
}

func (e wireEndpoint) ready() bool { return e.Conditions.Ready == nil || *e.Conditions.Ready }

// withEndpoints returns a copy of a table of Services, in which those that select pods are judged by their EndpointSlices. If the viewer
// cannot list these, it returns the table itself.
func (v *viewer) withEndpoints(ctx context.Context, services *table, namespace string) *table {
	r := v.allowed.byName(slicesResource)
	if r == nil {
		return services
	}
	endpoints, err := v.table(ctx, r, tablePath(r, namespace))
	if err != nil {
		return services
	}
	type key struct{ namespace, label string }
	served := map[key]bool{}
	for _, slice := range endpoints.rows {
		for _, label := range slice.labels {
			k := key{slice.namespace, label}
			served[k] = served[k] || slice.serves
		}
	}
	judged := *services
	judged.rows = slices.Clone(services.rows)
	for i, service := range judged.rows {
		if !service.selects {
			continue
		}
		h := health{warning, "No endpoints", "Its selector matches no pod that is ready."}
		if served[key{service.namespace, discoveryv1.LabelServiceName + "=" + service.name}] {
			h = health{Tone: good, State: "Ready"}
		}
		changed := *service
		changed.health = service.health.worse(h)
		judged.rows[i] = &changed
	}
	return &judged
}
