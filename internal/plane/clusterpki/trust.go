package clusterpki

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/internal/certs/trust"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

const trustPath = "/api/v1/namespaces/" + metav1.NamespacePublic + "/configmaps/" + trust.MapName

const quorumTimeout = 2 * time.Second

// ServeTrust serves the ConfigMap trust.MapName to any client, and reports whether the request was for it. It responds with 401 only to a
// certificate that will never work again.
func (c *Credentials) ServeTrust(w http.ResponseWriter, r *http.Request) bool {
	trusts, ok := strings.CutPrefix(r.URL.Path, trustPath)
	if !ok || r.Method != http.MethodGet {
		return false
	}
	if c.cfg.Store.Name() != "" { // a member that is behind must not undo a rotation on a node
		ctx, cancel := context.WithTimeout(r.Context(), quorumTimeout)
		defer cancel()
		if err := c.Refresh(ctx); err != nil {
			WriteJSON(w, apierrors.NewServiceUnavailable("cannot read the CAs: "+err.Error()))
			return true
		}
	}
	if !slices.ContainsFunc(c.state.Load().anchors(), func(a *authority) bool { return a.hash == trusts }) {
		trusts = "none"
	}
	_, _, err := c.authenticate(r, trusts)
	s := c.state.Load()
	if err != nil && s.rejects(r.TLS.PeerCertificates) {
		WriteJSON(w, apierrors.NewUnauthorized("the client certificate is revoked, or its CA is retired"))
		return true
	}
	if err != nil && errors.Is(c.checkEnrolled(r.TLS.PeerCertificates[0]), errEnded) {
		deleted := apierrors.NewUnauthorized("the agent was deleted")
		deleted.ErrStatus.Details = &metav1.StatusDetails{Causes: []metav1.StatusCause{{Type: agentapi.DeletedCause}}}
		WriteJSON(w, deleted)
		return true
	}
	WriteJSON(w, &corev1.ConfigMap{
		TypeMeta:   metav1.TypeMeta{APIVersion: "v1", Kind: "ConfigMap"},
		ObjectMeta: metav1.ObjectMeta{Namespace: metav1.NamespacePublic, Name: trust.MapName},
		Data:       map[string]string{trust.AnchorsKey: string(s.anchorsPEM()), trust.FormerKey: strings.Join(s.rotation.Former, "\n")},
	})
	return true
}

// TrustDigest returns the trust.Digest of the ConfigMap that ServeTrust serves.
func (c *Credentials) TrustDigest() string {
	s := c.state.Load()
	return trust.Digest(string(s.anchorsPEM()), strings.Join(s.rotation.Former, "\n"))
}

// WriteJSON responds with a value, or with the Status of a StatusError.
func WriteJSON(w http.ResponseWriter, value any) {
	w.Header().Set("Content-Type", "application/json")
	if err, ok := value.(*apierrors.StatusError); ok {
		status := err.Status()
		status.APIVersion, status.Kind = "v1", "Status"
		w.WriteHeader(int(status.Code))
		value = status
	}
	_ = json.NewEncoder(w).Encode(value) // fails only if the client is gone
}
