package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptrace"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/urgent"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

const (
	// accessInterval is the time between two checks of a server's access to the control plane.
	accessInterval = 5 * time.Second

	// accessTimeout limits one check. An overloaded member rejects a request only after 15 seconds in its queue, and that is a response.
	accessTimeout = 20 * time.Second

	// /readyz fails while one of these does.
	accessComponent  = "the gateway's access"
	contactComponent = "the gateway's contact with the control plane"
)

func (s *Server) monitoring() http.Handler {
	routes := http.NewServeMux()
	routes.Handle("GET /metrics", promhttp.HandlerFor(s.cfg.Metrics.(prometheus.Gatherer), promhttp.HandlerOpts{}))
	routes.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	routes.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		s.probed.Store(true)
		switch rejection := cmp.Or(s.failures.Of(accessComponent), s.failures.Of(contactComponent)); {
		case rungroup.IsClosed(s.stopping):
			http.Error(w, "the gateway is stopping", http.StatusServiceUnavailable)
		case rejection != nil:
			http.Error(w, rejection.Error(), http.StatusServiceUnavailable)
		case !rungroup.IsClosed(s.ready):
			http.Error(w, "the gateway has not yet read from the control plane", http.StatusServiceUnavailable)
		default:
			fmt.Fprintln(w, "ok")
		}
	})
	return routes
}

// becomeReady waits for the caches, and for a first response of the control plane.
func (s *Server) becomeReady(ctx context.Context) {
	if s.reads.await(ctx); ctx.Err() != nil {
		return
	}
	close(s.synced)
	rungroup.Retry(ctx, func() bool {
		err := probe(ctx, s.reads.Client, s.units)
		if err == nil || apierrors.IsForbidden(err) { // a gateway may have its permissions in only some namespaces
			close(s.ready)
			return true
		}
		if ctx.Err() == nil {
			s.failures.Report("the gateway's first request to the control plane", err)
		}
		return false
	})
}

// Ready waits until Run has opened the listeners, reached the control plane and can read the kinds of Reads. It fails if the server stops
// first. A server then stays ready until it stops, since it keeps serving while the control plane is unavailable. Only /readyz also fails
// while the control plane rejects the client's credentials, has withdrawn its permission to get units, or has not responded through any
// member for longer than Config.WaitTimeout.
func (s *Server) Ready(ctx context.Context) error {
	select {
	case <-s.ready:
	case <-s.stopping:
	case <-ctx.Done():
		return ctx.Err()
	}
	if rungroup.IsClosed(s.stopping) {
		return errors.New("gateway: the server has stopped")
	}
	return nil
}

// monitorAccess records whether the control plane responds to the client, and accepts it. It makes its own requests, since a gateway that
// is not ready gets none from its load balancer, and since no client must be able to take a gateway out of service.
func (s *Server) monitorAccess(ctx context.Context) {
	var permitted bool        // ever; a gateway may have its permissions in only some namespaces
	var silentSince time.Time // zero while a member responds
	for {
		began := time.Now()
		responded, err := s.checkAccess(ctx)
		if ctx.Err() != nil {
			return
		}

		switch {
		case apierrors.IsUnauthorized(err):
			s.failures.Report(accessComponent, fmt.Errorf("the control plane rejects the gateway's credentials, which may have "+
				"expired or been revoked: restart it with a new token, or replace its kubeconfig: %w", err))
		case apierrors.IsForbidden(err) && permitted:
			s.failures.Report(accessComponent, fmt.Errorf("the gateway has lost a permission: restore its role and its binding, "+
				"or restart it if it no longer needs that: %w", err))
		case err == nil || apierrors.IsNotFound(err) || apierrors.IsForbidden(err):
			permitted = !apierrors.IsForbidden(err)
			s.failures.Report(accessComponent, nil)
		default: // an outage changes nothing
		}

		if responded {
			silentSince = time.Time{}
			s.failures.Report(contactComponent, nil)
		} else if silentSince = cmp.Or(silentSince, began); time.Since(silentSince) > s.gateway.cfg.WaitTimeout {
			s.failures.Report(contactComponent, fmt.Errorf("no member has responded for over %s: %w", s.gateway.cfg.WaitTimeout, err))
		}
		if !rungroup.Sleep(ctx, accessInterval) {
			return
		}
	}
}

// checkAccess makes a request that needs no quorum, and whose cost does not depend on the number of units.
// Any status is a response, also that of a member without a quorum, which still serves gateways.
func (s *Server) checkAccess(ctx context.Context) (responded bool, err error) {
	ctx, cancel := context.WithTimeout(urgent.Mark(ctx), accessTimeout) // so that it passes frozen members in time
	defer cancel()
	var received atomic.Bool // the client retries a 429, so its error may be a timeout although a member has responded
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotFirstResponseByte: func() { received.Store(true) }})

	var namespace string
	if s.units.Namespaced {
		namespace = "default"
	}
	_, err = client.For(s.reads.Client, kind.Untyped(s.units)).Get(ctx, namespace, "keelson-gateway-probe", client.Cached())
	return err == nil || received.Load() || errors.As(err, new(*apierrors.StatusError)), err
}
