package proxy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strconv"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/types"
)

// healthCheck is the state that load balancers see for a Service whose external traffic stays on the node that receives it.
type healthCheck struct {
	port  uint16 // the Service's health-check node port
	local int    // how many ready endpoints are on this node
}

// healthOf returns the health check of a Service, if it has one: the API server allocates a port for Services that need it.
func healthOf(svc *corev1.Service, endpointSlices []*discoveryv1.EndpointSlice, node Node) (healthCheck, bool) {
	if svc.Spec.HealthCheckNodePort == 0 || ofAnotherProxy(svc) {
		return healthCheck{}, false
	}
	local := map[discoveryv1.AddressType]map[netip.Addr]bool{}
	h := healthCheck{port: uint16(svc.Spec.HealthCheckNodePort)}
	for _, s := range proxied(endpointSlices) {
		if local[s.AddressType] == nil {
			local[s.AddressType] = map[netip.Addr]bool{}
		}
		for i := range s.Endpoints {
			if ep, ok := endpointFrom(&s.Endpoints[i], 0, svc, node); ok && ep.Local && ep.Ready {
				local[s.AddressType][ep.Addr.Addr()] = true
			}
		}
		h.local = max(h.local, len(local[s.AddressType])) // a pod with addresses of both families is one endpoint
	}
	return h, true
}

// healthServers serves the health-check node ports. It belongs to the goroutine of Run.
type healthServers struct {
	at      netip.Addr // invalid means all addresses
	healthy func() bool
	log     *zap.Logger
	running map[types.NamespacedName]*healthServer
}

type healthServer struct {
	service types.NamespacedName
	port    uint16
	local   atomic.Int64
	healthy func() bool // of the proxy
	http    *httpServer
}

// apply serves the given checks and no others. A port that cannot be bound is an error of its Service, and is retried by the next call.
func (h *healthServers) apply(ctx context.Context, checks map[types.NamespacedName]healthCheck) []*RuleError {
	for name, s := range h.running {
		if checks[name].port != s.port {
			s.http.close()
			delete(h.running, name)
		}
	}
	var errs []*RuleError
	for name, check := range checks {
		s := h.running[name]
		if s == nil {
			var err error
			if s, err = h.listen(ctx, name, check.port); err != nil {
				errs = append(errs, &RuleError{ServicePortName{Namespace: name.Namespace, Name: name.Name}, fmt.Errorf("health-check node port: %w", err)})
				continue
			}
			h.running[name] = s
		}
		s.local.Store(int64(check.local))
	}
	return errs
}

func (h *healthServers) listen(ctx context.Context, name types.NamespacedName, port uint16) (*healthServer, error) {
	at := ":" + strconv.Itoa(int(port))
	if h.at.IsValid() {
		at = netip.AddrPortFrom(h.at, port).String()
	}
	s := &healthServer{service: name, port: port, healthy: h.healthy}
	var err error
	s.http, err = serve(ctx, at, s, h.log.With(zap.Stringer("service", name)))
	return s, err
}

func (h *healthServers) close() { h.apply(context.Background(), nil) }

// ServeHTTP serves a Service's health check on every path, as kube-proxy does. It responds with 200 and the number of
// local endpoints, or with 503 if there are none or if the proxy is out of sync with the cluster.
func (s *healthServer) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	var answer struct {
		Service struct {
			Namespace string `json:"namespace"`
			Name      string `json:"name"`
		} `json:"service"`
		LocalEndpoints      int64 `json:"localEndpoints"`
		ServiceProxyHealthy bool  `json:"serviceProxyHealthy"`
	}
	answer.Service.Namespace, answer.Service.Name = s.service.Namespace, s.service.Name
	answer.LocalEndpoints, answer.ServiceProxyHealthy = s.local.Load(), s.healthy()
	w.Header().Set("X-Load-Balancing-Endpoint-Weight", strconv.FormatInt(answer.LocalEndpoints, 10))
	tellHealth(w, answer.LocalEndpoints > 0 && answer.ServiceProxyHealthy, answer)
}

func tellHealth(w http.ResponseWriter, healthy bool, answer any) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if !healthy {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	_ = json.NewEncoder(w).Encode(answer)
}

// httpServer serves on one address until it is closed.
type httpServer struct {
	http *http.Server
	done chan struct{}
}

func serve(ctx context.Context, at string, handler http.Handler, log *zap.Logger) (*httpServer, error) {
	var lc net.ListenConfig
	ln, err := lc.Listen(ctx, "tcp", at)
	if err != nil {
		return nil, err
	}
	s := &httpServer{
		http: &http.Server{Handler: handler, ReadTimeout: 10 * time.Second, WriteTimeout: 10 * time.Second, ErrorLog: zap.NewStdLog(log)},
		done: make(chan struct{}),
	}
	go func() {
		defer close(s.done)
		if err := s.http.Serve(ln); !errors.Is(err, http.ErrServerClosed) {
			log.Error("the health check server has stopped", zap.String("address", at), zap.Error(err))
		}
	}()
	return s, nil
}

func (s *httpServer) close() {
	_ = s.http.Close()
	<-s.done
}
