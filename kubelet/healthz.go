package kubelet

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

type healthCheck struct {
	name   string
	passed bool
}

// healthChecks runs the checks of /healthz. syncloop fails when the loop that lists the runtime is stuck. A runtime that is
// down does not fail it, since restarting the kubelet would not help.
func (k *Kubelet) healthChecks() []healthCheck {
	last := k.metrics.lastRelist.Load()
	stuck := last != nil && time.Since(*last) > max(5*time.Minute, 2*k.config.RelistEvery)
	return []healthCheck{{"ping", true}, {"syncloop", !stuck}}
}

// serveHealth serves /healthz and /healthz/NAME, in the format of the API server's.
func (k *Kubelet) serveHealth(w http.ResponseWriter, r *http.Request) {
	checks := k.healthChecks()
	if name := r.PathValue("check"); name != "" {
		if checks = slices.DeleteFunc(checks, func(c healthCheck) bool { return c.name != name }); len(checks) == 0 {
			http.NotFound(w, r)
			return
		}
	}
	var report strings.Builder
	failed := false
	for _, c := range checks {
		switch {
		case slices.Contains(r.URL.Query()["exclude"], c.name):
			fmt.Fprintf(&report, "[+]%s excluded: ok\n", c.name)
		case c.passed:
			fmt.Fprintf(&report, "[+]%s ok\n", c.name)
		default:
			failed = true
			fmt.Fprintf(&report, "[-]%s failed: reason withheld\n", c.name)
		}
	}
	switch {
	case failed:
		http.Error(w, report.String()+"healthz check failed", http.StatusInternalServerError)
	case r.URL.Query().Has("verbose"):
		_, _ = w.Write([]byte(report.String() + "healthz check passed\n"))
	default:
		_, _ = w.Write([]byte("ok"))
	}
}

// serveSLIs serves /metrics/slis.
func (k *Kubelet) serveSLIs(w http.ResponseWriter, r *http.Request) {
	var out samples
	result := gauge("kubernetes_healthcheck", "1 if a health check passes, else 0.", "name", "type")
	for _, c := range k.healthChecks() {
		value := 0.0
		if c.passed {
			value = 1
		}
		out.add(result, metav1.Time{}, value, c.name, "healthz")
	}
	expose(w, r, out)
}
