package wire

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/keelson-dev/keelson/internal/telemetry/logctx"
)

// Check is one part of a server's health.
type Check struct {
	Name string
	Run  func(ctx context.Context) error

	// ReadyOnly keeps the check out of /livez and /healthz: what will get well by waiting is no reason for a restart.
	ReadyOnly bool
	// Live replaces Run in /livez, for a check of which only some failures call for a restart. Nil means Run.
	Live func(ctx context.Context) error
	// Advisory makes a failure show at the check's own path and in the verbose report, without failing the whole endpoint.
	Advisory bool
}

// checks are those of a path: healthz, livez or readyz.
func (h *Handler) checks(path string) []Check {
	out := []Check{{Name: "ping", Run: func(context.Context) error { return nil }}}
	for _, c := range h.cfg.Checks {
		if path == "livez" && c.Live != nil {
			c.Run = c.Live
		}
		if path == "readyz" || !c.ReadyOnly {
			out = append(out, c)
		}
	}
	return out
}

// health answers /healthz, /livez and /readyz, whole or one check. A failed check makes it 500. Why it failed is for the log:
// anybody may read the answer. The texts are kube-apiserver's.
func (h *Handler) health(w http.ResponseWriter, r *http.Request, segments []string) error {
	claimOf(w).HoldForProbe()
	path := segments[0]
	checks := h.checks(path)
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Cache-Control", "no-cache, private")
	if name := strings.Join(segments[1:], "/"); name != "" {
		i := slices.IndexFunc(checks, func(c Check) bool { return c.Name == name })
		if i < 0 {
			return h.notFoundPage(w, r)
		}
		if !h.healthy(r, path, checks[i]) {
			return h.send(w, r, http.StatusInternalServerError, mediaText, []byte("internal server error: reason withheld\n"))
		}
		return h.send(w, r, http.StatusOK, mediaText, []byte("ok"))
	}
	q := r.URL.Query()
	var report bytes.Buffer
	failed := false
	unknown := slices.Compact(slices.Sorted(slices.Values(q["exclude"])))
	for _, c := range checks {
		if slices.Contains(q["exclude"], c.Name) {
			unknown = slices.DeleteFunc(unknown, func(name string) bool { return name == c.Name })
			fmt.Fprintf(&report, "[+]%s excluded: ok\n", c.Name)
			continue
		}
		passed := h.healthy(r, path, c)
		if c.Advisory && !passed {
			fmt.Fprintf(&report, "[!]%s warning: reason withheld\n", c.Name)
			continue
		}
		if !passed {
			failed = true
			fmt.Fprintf(&report, "[-]%s failed: reason withheld\n", c.Name)
			continue
		}
		fmt.Fprintf(&report, "[+]%s ok\n", c.Name)
	}
	if len(unknown) > 0 {
		for i := range unknown {
			unknown[i] = strconv.Quote(unknown[i])
		}
		fmt.Fprintf(&report, "warn: some health checks cannot be excluded: no matches for %s\n", strings.Join(unknown, ","))
	}
	code, text := http.StatusOK, "ok"
	_, verbose := q["verbose"]
	switch {
	case failed:
		code, text = http.StatusInternalServerError, report.String()+h.whyUnavailable(path)+path+" check failed\n"
	case verbose:
		text = report.String() + path + " check passed\n"
	}
	return h.send(w, r, code, mediaText, []byte(text))
}

// whyUnavailable returns a line with the error of Config.Unavailable, which any request for an object is told too, or nothing.
func (h *Handler) whyUnavailable(path string) string {
	if h.cfg.Unavailable == nil || path == "livez" {
		return ""
	}
	if err := h.cfg.Unavailable(); err != nil {
		return err.Error() + "\n"
	}
	return ""
}

const mediaText = "text/plain; charset=utf-8"

func (h *Handler) healthy(r *http.Request, path string, c Check) bool {
	err := c.Run(r.Context())
	h.metrics.Checked(path, c.Name, err == nil)
	if err != nil && !c.Advisory {
		h.log.Warn("health check failed", zapPath(r), zapError(fmt.Errorf("%s: %w", c.Name, err)), logctx.Field(r.Context()))
	}
	return err == nil
}
