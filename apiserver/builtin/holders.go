package builtin

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// holders tracks which Service has which cluster IP and node port, by the names of serviceClaims. In the server's process it is updated
// incrementally; with any other client it lists all Services each time.
type holders struct {
	client client.Client
	mirror *client.Mirror // nil if the client is remote
	by     map[string]types.NamespacedName
	claims map[types.NamespacedName][]string
}

func newHolders(c client.Client) *holders {
	h := &holders{client: c}
	if _, local := c.(client.Viewer); local {
		h.mirror = client.NewMirror(c, h.clear, h.apply, kind.Service.Kind())
	}
	return h
}

func (h *holders) clear() {
	h.by, h.claims = map[string]types.NamespacedName{}, map[types.NamespacedName][]string{}
}

func (h *holders) apply(e client.Event) {
	svc, ok := e.Object.(*corev1.Service)
	if !ok {
		return
	}
	name := types.NamespacedName{Namespace: svc.Namespace, Name: svc.Name}
	for _, claim := range h.claims[name] {
		if h.by[claim] == name {
			delete(h.by, claim)
		}
	}
	delete(h.claims, name)
	if e.Type == client.Deleted {
		return
	}
	claims := serviceClaims(svc)
	for _, claim := range claims {
		h.by[claim] = name
	}
	if len(claims) > 0 {
		h.claims[name] = claims
	}
}

// others reports whether a Service other than svc holds a claim. The caller must call done promptly after its last query.
func (h *holders) others(ctx context.Context, svc *corev1.Service) (held func(claim string) bool, done func(), err error) {
	in := h
	done = func() {}
	if h.mirror != nil {
		if err := h.mirror.Read(ctx); err != nil {
			return nil, nil, err
		}
		done = h.mirror.Done
	} else {
		page, err := client.For(h.client, kind.Service).List(ctx)
		if err != nil {
			return nil, nil, err
		}
		in = &holders{}
		in.clear()
		for _, s := range page.Items {
			in.apply(client.Event{Type: client.Added, Object: s})
		}
	}
	own := types.NamespacedName{Namespace: svc.Namespace, Name: svc.Name}
	return func(claim string) bool {
		by, ok := in.by[claim]
		return ok && by != own
	}, done, nil
}
