package wire

import (
	"encoding/json"
	"net/http"
	"strings"
	"time"
	"uuid"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	utilnet "k8s.io/apimachinery/pkg/util/net"

	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/authn"
)

// headerAuditID names a request in the logs of both sides.
const headerAuditID = "Audit-Id"

// identified gives the answer the headers that every answer has: the request's name, which is the client's own if it sent one, and that nobody
// on the way may keep it.
func identified(w http.ResponseWriter, r *http.Request) {
	id := r.Header.Get(headerAuditID)
	if id == "" {
		id = uuid.NewV4().String()
	}
	header := w.Header()
	if header.Get(headerAuditID) == "" {
		header.Set(headerAuditID, id)
	}
	if header.Get("Cache-Control") == "" {
		header.Set("Cache-Control", "no-cache, private")
	}
}

// audit begins the record of a request, once its sender is known or refused.
func (h *Handler) audit(w *response, r *http.Request, segments []string, user authn.User, refused error) {
	a := requested(r, segments, user)
	w.stream = w.stream || streams(a.Subresource) || a.Verb == "watch"
	q := audit.Request{ID: w.Header().Get(headerAuditID), URI: r.URL.RequestURI(), UserAgent: r.UserAgent(), Received: time.Now(), Attributes: a}
	for _, ip := range utilnet.SourceIPs(r) {
		q.SourceIPs = append(q.SourceIPs, ip.String())
	}
	w.record = h.cfg.Audit.Begin(q)
	if refused != nil {
		w.record.Ended(metav1.Status{Message: "Authentication failed, " + credentials(r)})
	}
}

// credentials says what a request that was refused had to show.
func credentials(r *http.Request) string {
	var kinds []string
	if _, _, ok := r.BasicAuth(); ok {
		kinds = append(kinds, "basic")
	}
	if _, ok := authn.BearerToken(r); ok {
		kinds = append(kinds, "bearer")
	}
	if r.TLS != nil && len(r.TLS.PeerCertificates) > 0 {
		kinds = append(kinds, "x509")
	}
	if len(kinds) == 0 {
		return "no credentials provided"
	}
	return "attempted: " + strings.Join(kinds, ", ")
}

// recordDecision annotates an audited request that only the client authorizes, such as a read. The client does not report the reason, so the
// authorizer is asked here too.
func (c *call) recordDecision() {
	if c.w.record == nil || c.allowed {
		return
	}
	d, err := c.h.cfg.Authorizer.Authorize(c.r.Context(), c.path.wanted(c.r.Method, c.q, c.user))
	audit.Decided(c.r.Context(), d, err)
}

// recordDeleteOptions records the body of a DELETE, with the apiVersion that it has in kube-apiserver's log.
func recordDeleteOptions(w http.ResponseWriter, o *metav1.DeleteOptions) {
	record := recordOf(w)
	if record == nil {
		return
	}
	sent := *o
	sent.TypeMeta = metav1.TypeMeta{Kind: "DeleteOptions", APIVersion: metaVersion("__internal")}
	data, _ := json.Marshal(&sent) // it has only strings, numbers and booleans
	record.Patched(data)
}

// begin notes that the answer has begun.
func (w *response) begin(code int) {
	w.begun = true
	if w.code == 0 {
		w.code = code
		w.record.Started(code, w.stream)
		w.limitResponse()
	}
}

// recorded ends the record.
func (w *response) recorded() {
	if w.code == 0 {
		if w.code = http.StatusOK; w.stream { // the connection was taken over
			w.code = http.StatusSwitchingProtocols
		}
	}
	w.record.Done(w.code, w.panicked)
}

// recordOf is the record of the request that w answers.
func recordOf(w http.ResponseWriter) *audit.Record {
	if rw, ok := w.(*response); ok {
		return rw.record
	}
	return nil
}
