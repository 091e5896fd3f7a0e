package controllertest

import (
	"context"
	"errors"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// NoEvents returns an admission plugin that rejects all Events, to save writes in simulations with very many pods. Pass
// it to [Admission] or add it to keelson.Config.Admission. Components that record events ignore the rejection.
func NoEvents() admission.Plugin {
	return admission.Plugin{Name: "no-events", Mutate: func(_ context.Context, r *admission.Request) error {
		if r.Kind.Is(kind.Event.Kind()) {
			return apierrors.NewForbidden(r.Kind.GroupResource(), r.Name, errors.New("this simulation has no events"))
		}
		return nil
	}}
}
