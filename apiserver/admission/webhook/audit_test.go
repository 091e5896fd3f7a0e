package webhook_test

import (
	"bytes"
	"context"
	"net/http"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	admissionv1 "k8s.io/api/admission/v1"

	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

func TestAuditAnnotationsOfARejectedMutation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := start(t)
		p.respond("deny", func(_ *admissionv1.AdmissionRequest, a *admissionv1.AdmissionResponse) {
			a.Allowed, a.AuditAnnotations = false, map[string]string{"good": "kept", "bad key": "dropped", "a/b": "dropped"}
		})
		p.hooks("Mutating", "deny", "deny")
		var out bytes.Buffer
		log, err := audit.New(audit.Config{Writer: &out})
		require.NoError(t, err)
		record := log.Begin(audit.Request{ID: "1"})
		cm := kind.ConfigMap.New()
		cm.Namespace, cm.Name = "shop", "a"
		_, err = p.client.Do(audit.With(t.Context(), record), &client.Request{Verb: client.Create, Kind: kind.ConfigMap.Kind(), Object: cm})
		require.ErrorContains(t, err, "denied the request")
		record.Done(http.StatusBadRequest, false)
		ctx, cancel := context.WithCancel(t.Context())
		go func() { synctest.Wait(); cancel() }()
		require.NoError(t, log.Run(ctx))
		require.Contains(t, out.String(), `"mutation.webhook.admission.k8s.io/round_0_index_0"`)
		require.Contains(t, out.String(), `"deny.example.com/good":"kept"`)
		require.NotContains(t, out.String(), "dropped")
	})
}
