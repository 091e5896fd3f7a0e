package main

import (
	"context"
	"crypto/sha256"
	"encoding/json/v2"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
)

const requestTimeout = 10 * time.Second

// api is the service's own REST API. Each tenant has a namespace, which its key selects.
type api struct {
	host
	client   client.Client
	health   func() error
	keys     map[[sha256.Size]byte]string // the tenant by the hash of its key, so that a lookup's duration reveals no key
	stopping context.Context              // ends the event streams, for which Shutdown would wait
}

// view is what tenants see of a connector.
type view struct {
	Name       string `json:"name"`
	Partitions int    `json:"partitions"`
	Running    int    `json:"running"`
	Records    int64  `json:"records"`
}

func viewOf(c *Connector) *view {
	if c == nil {
		return nil
	}
	return &view{Name: c.Name, Partitions: c.Spec.Partitions, Running: c.Status.Running, Records: c.Status.Records}
}

func parseKeys(list string) (map[[sha256.Size]byte]string, error) {
	keys := map[[sha256.Size]byte]string{}
	for pair := range strings.SplitSeq(list, ",") {
		tenant, key, _ := strings.Cut(pair, "=")
		if tenant == "" || key == "" {
			return nil, errors.New("API_KEYS: want TENANT=KEY,TENANT=KEY")
		}
		keys[sha256.Sum256([]byte(key))] = tenant
	}
	return keys, nil
}

func (a *api) handler() http.Handler {
	// Without a quorum, a request to the control plane waits for as long as its context lasts.
	bounded := func(h http.Handler) http.Handler { return http.TimeoutHandler(h, requestTimeout, "try again later\n") }
	mux := http.NewServeMux()
	mux.Handle("PUT /connectors/{name}", bounded(a.forTenant(a.put)))
	mux.Handle("GET /connectors/{name}", bounded(a.forTenant(a.get)))
	mux.Handle("DELETE /connectors/{name}", bounded(a.forTenant(a.delete)))
	mux.Handle("GET /events", a.forTenant(a.events))
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		if a.health() != nil {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	})
	return http.MaxBytesHandler(mux, 1<<10)
}

// forTenant authenticates and traces a request, and turns its error into a response.
func (a *api) forTenant(handle func(w http.ResponseWriter, r *http.Request, tenant string) error) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		tenant, ok := a.keys[sha256.Sum256([]byte(strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")))]
		if !ok {
			http.Error(w, "want the header Authorization: Bearer KEY", http.StatusUnauthorized)
			return
		}
		ctx, span := a.traces.Tracer("service").Start(r.Context(), r.Pattern)
		defer span.End()

		err := handle(w, r.WithContext(ctx), tenant)
		if status, ok := errors.AsType[*apierrors.StatusError](err); ok && status.ErrStatus.Code < 500 {
			http.Error(w, status.Error(), int(status.ErrStatus.Code))
		} else if err != nil { // its text is about the cluster, and not for tenants
			a.log.ErrorContext(ctx, "request failed", "error", err)
			http.Error(w, "try again later", http.StatusServiceUnavailable)
		}
	})
}

// put is safe to repeat, which a client must do after a 503.
func (a *api) put(w http.ResponseWriter, r *http.Request, tenant string) error {
	var spec ConnectorSpec
	if err := json.UnmarshalRead(r.Body, &spec, json.RejectUnknownMembers(true)); err != nil {
		return apierrors.NewBadRequest(err.Error())
	}
	if len(r.PathValue("name")) > 50 { // the names of its partitions are longer
		return apierrors.NewBadRequest("a name has at most 50 characters")
	}
	if err := ensureTenant(r.Context(), a.client, tenant); err != nil {
		return err
	}
	connector, err := client.For(a.client, connectors).CreateOrUpdate(r.Context(), tenant, r.PathValue("name"), func(c *Connector) error {
		c.Spec = spec
		return nil
	})
	if err != nil {
		return err
	}
	return respond(w, connector)
}

func (a *api) get(w http.ResponseWriter, r *http.Request, tenant string) error {
	connector, err := client.For(a.client, connectors).Get(r.Context(), tenant, r.PathValue("name"))
	if err != nil {
		return err
	}
	return respond(w, connector)
}

func (a *api) delete(_ http.ResponseWriter, r *http.Request, tenant string) error {
	return client.For(a.client, connectors).Delete(r.Context(), tenant, r.PathValue("name"))
}

func respond(w http.ResponseWriter, connector *Connector) error {
	w.Header().Set("Content-Type", "application/json")
	return json.MarshalWrite(w, viewOf(connector))
}

// events streams a tenant's connectors and their changes as server-sent events.
func (a *api) events(w http.ResponseWriter, r *http.Request, tenant string) error {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(a.stopping, cancel)()

	w.Header().Set("Content-Type", "text/event-stream")
	for delta, err := range client.For(a.client, connectors).ListAndWatch(ctx, client.InNamespace(tenant)) {
		if err != nil {
			break // the client reconnects, to a replica that is ready
		}
		data, _ := json.Marshal(viewOf(delta.Object)) // a view can always be encoded
		fmt.Fprintf(w, "event: %s\ndata: %s\n\n", delta.Type, data)
		if http.NewResponseController(w).Flush() != nil {
			break
		}
	}
	return nil
}
