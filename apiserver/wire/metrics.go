package wire

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/internal/apimetrics"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/telemetry/profiling"
)

func (h *Handler) newMetrics() *apimetrics.Metrics {
	cfg := apimetrics.Config{Version: h.version, Gates: h.cfg.FeatureGates, Extra: h.cfg.ExtraMetrics}
	if h.cfg.Count != nil {
		cfg.Objects = h.countObjects
	}
	if h.cfg.Gate != nil {
		cfg.Seats = h.cfg.Gate.NominalSeats
	}
	return apimetrics.New(cfg)
}

// Metrics returns the metrics of requests that /metrics serves, for a registry of the application's.
func (h *Handler) Metrics() prometheus.Collector { return h.metrics }

func (h *Handler) countObjects() map[schema.GroupResource]int {
	counts := map[schema.GroupResource]int{}
	for _, k := range h.served.Load().kinds.All() {
		counts[k.GroupResource()] = h.cfg.Count(k)
	}
	return counts
}

// serveProfile serves /debug/pprof, except to anonymous users. A profile lasts as long as the client asks, so Drain ends it.
func (h *Handler) serveProfile(w *response, r *http.Request, segments []string) error {
	if len(segments) < 2 || segments[1] != "pprof" || !w.authenticated {
		return h.notFoundPage(w, r)
	}
	ctx, cancel := h.drainer.stream(r.Context())
	defer cancel()
	profiling.Serve(w, r.WithContext(ctx), strings.Join(segments[2:], "/"))
	return nil
}

// measureCertificate records the remaining lifetime of the client certificate, if that is what authenticated the user.
func (h *Handler) measureCertificate(w *response, r *http.Request, user authn.User) {
	if r.TLS != nil && len(r.TLS.PeerCertificates) > 0 && r.TLS.PeerCertificates[0].Subject.CommonName == user.Name {
		h.metrics.Certificate(r.TLS.PeerCertificates[0].NotAfter.Sub(w.start))
	}
}

// serveMetrics serves /metrics and /metrics/slis. The latter runs the checks of /readyz first, since a control plane that
// is embedded may have no prober.
func (h *Handler) serveMetrics(w http.ResponseWriter, r *http.Request, segments []string) error {
	switch strings.Join(segments, "/") {
	case "metrics":
		h.metrics.ServeAll(w, r)
	case "metrics/slis":
		for _, c := range h.checks("readyz") {
			h.metrics.Checked("readyz", c.Name, c.Run(r.Context()) == nil)
		}
		h.metrics.ServeSLIs(w, r)
	default:
		return h.notFoundPage(w, r)
	}
	return nil
}

// measure records a request that has been served. It must run after recorded, which settles the status code.
func (h *Handler) measure(w *response, r *http.Request) {
	w.endSpan()
	if len(w.segments) > 0 && w.segments[0] == "debug" {
		return // a CPU profile would count as a slow read
	}
	labels := h.labelsOf(r, w.segments)
	labels.Code = w.code
	h.metrics.Observe(labels, time.Since(w.start), &w.waits)
	if w.rejected || w.code == http.StatusGatewayTimeout {
		h.metrics.Terminated(labels)
	}
}

// reportDeprecated reports a request for a deprecated version in the metrics and in the audit log. The subresource must be one of the kind's.
func (h *Handler) reportDeprecated(ctx context.Context, k *kind.Kind, subresource string) {
	audit.Annotate(ctx, "k8s.io/deprecated", "true")
	removed := ""
	if obj, ok := k.New().(interface{ APILifecycleRemoved() (major, minor int) }); ok {
		major, minor := obj.APILifecycleRemoved()
		removed = fmt.Sprintf("%d.%d", major, minor)
		audit.Annotate(ctx, "k8s.io/removed-release", removed)
	}
	h.metrics.Deprecated(k.Group, k.Version, k.Plural, strings.Clone(subresource), removed)
}

// labelsOf returns a request's labels. None holds text that the client chose: what is not served has empty labels.
func (h *Handler) labelsOf(r *http.Request, segments []string) apimetrics.Request {
	labels := apimetrics.Request{Verb: "other"}
	methods := []string{http.MethodGet, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete}
	if i := slices.Index(methods, r.Method); i >= 0 {
		labels.Verb = methods[i]
	}
	p, ok := parseResource(segments)
	if !ok {
		labels.Subresource, labels.Component = pathLabels(segments)
		return labels
	}
	labels.Component = "apiserver"
	if k, ok := h.served.Load().kinds.ByResource(schema.GroupVersionResource{Group: p.group, Version: p.version, Resource: p.resource}); ok {
		labels.Group, labels.Version, labels.Resource = k.Group, k.Version, k.Plural
		if p.subresource != "" {
			if declares(k, p.subresource) {
				labels.Subresource = strings.Clone(p.subresource) // a label must not keep the URL in memory
			}
			if isDialog(r, k.Handlers[p.subresource]) {
				labels.Verb = "CONNECT"
			}
		}
	} else if h.isReview(p.group, p.version, p.resource) {
		labels.Group, labels.Version, labels.Resource = strings.Clone(p.group), "v1", strings.Clone(p.resource)
	}
	var query url.Values
	queryMatters := r.URL.RawQuery != "" && ((r.Method == http.MethodGet && p.name == "") || strings.Contains(r.URL.RawQuery, "dryRun"))
	if queryMatters {
		query = r.URL.Query()
	}
	switch watch, _ := strconv.ParseBool(query.Get("watch")); {
	case streams(labels.Subresource):
		labels.Verb = "CONNECT"
	case r.Method == http.MethodGet && (watch || p.watch):
		labels.Verb = "WATCH"
	case r.Method == http.MethodGet && p.name == "":
		labels.Verb = "LIST"
	case r.Method == http.MethodPatch && strings.HasPrefix(r.Header.Get("Content-Type"), "application/apply-patch"):
		labels.Verb = "APPLY"
	}
	switch {
	case p.name != "" || r.Method == http.MethodPost:
		labels.Scope = "resource"
	case p.namespace != "":
		labels.Scope = "namespace"
	default:
		labels.Scope = "cluster"
	}
	if query.Get("dryRun") == metav1.DryRunAll {
		labels.DryRun = metav1.DryRunAll
	}
	return labels
}

func (h *Handler) isReview(group, version, resource string) bool {
	_, ok := h.reviews[schema.GroupResource{Group: group, Resource: resource}]
	return ok && version == "v1"
}

// pathLabels returns the labels that kube-apiserver gives to requests outside any resource.
func pathLabels(segments []string) (subresource, component string) {
	if len(segments) == 0 {
		return "", ""
	}
	switch segments[0] {
	case "healthz":
		return "/healthz", ""
	case "livez":
		return "/livez", ""
	case "readyz":
		return "/readyz", ""
	case "api":
		return "api", "apiserver"
	case "apis":
		return "apis", "apiserver"
	case "openapi":
		if slices.Contains(segments, "v3") {
			return "openapi/v3", ""
		}
		return "openapi/v2", ""
	}
	return "", ""
}

// forgetMetrics deletes the series of resources that are no longer served.
func (h *Handler) forgetMetrics(kinds *kind.Set) {
	h.metrics.Forget(func(r apimetrics.Request) bool {
		_, ok := kinds.ByResource(schema.GroupVersionResource{Group: r.Group, Version: r.Version, Resource: r.Resource})
		return !ok && r.Resource != "" && !h.isReview(r.Group, r.Version, r.Resource)
	})
}
