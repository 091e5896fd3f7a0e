package gateway

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

const (
	// credentialsInterval is the time between two checks of a server's credentials.
	credentialsInterval = 5 * time.Second

	credentialsComponent = "the gateway's credentials"
)

func (s *Server) monitoring() http.Handler {
	routes := http.NewServeMux()
	routes.Handle("GET /metrics", promhttp.HandlerFor(s.cfg.Metrics.(prometheus.Gatherer), promhttp.HandlerOpts{}))
	routes.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	routes.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		s.probed.Store(true)
		switch rejection := s.failures.Of(credentialsComponent); {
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
// while the control plane rejects the client's credentials.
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

// monitorCredentials records whether the control plane rejects the client. It makes its own requests, since a gateway that is not ready
// gets none from its load balancer.
func (s *Server) monitorCredentials(ctx context.Context) {
	for {
		switch err := s.checkCredentials(ctx); {
		case apierrors.IsUnauthorized(err):
			s.failures.Report(credentialsComponent, fmt.Errorf("the control plane rejects the gateway's credentials, which may have "+
				"expired or been revoked: restart it with a new token, or replace its kubeconfig: %w", err))
		case err == nil || apierrors.IsNotFound(err) || apierrors.IsForbidden(err):
			s.failures.Report(credentialsComponent, nil)
		default: // an outage changes nothing
		}
		if !rungroup.Sleep(ctx, credentialsInterval) {
			return
		}
	}
}

// checkCredentials makes a request that needs no quorum, and whose cost does not depend on the number of units.
func (s *Server) checkCredentials(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, contactTimeout)
	defer cancel()
	var namespace string
	if s.units.Namespaced {
		namespace = "default"
	}
	_, err := client.For(s.reads.Client, kind.Untyped(s.units)).Get(ctx, namespace, "keelson-gateway-probe", client.Cached())
	return err
}
