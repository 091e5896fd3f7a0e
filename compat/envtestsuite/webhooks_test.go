package envtestsuite

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"sigs.k8s.io/controller-runtime/pkg/envtest"
	"sigs.k8s.io/controller-runtime/pkg/webhook"
	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"

	"github.com/keelson-dev/keelson/controller/controllertest/managertest"
)

func TestWebhookServerForEachSpec(t *testing.T) {
	var suite managertest.Suite
	suite.Run(t, func(t *testing.T) {
		env := &envtest.Environment{Scheme: scheme, CRDDirectoryPaths: []string{"testdata/crds"}}
		env.WebhookInstallOptions.Paths = []string{"testdata/webhooks.yaml"}
		c := attach(t, &suite, env)

		for _, reason := range []string{"the first server", "the second server"} {
			deny := func(context.Context, admission.Request) admission.Response { return admission.Denied(reason) }
			server := webhook.NewServer(webhook.Options{Port: -1, WebhookMux: suite.Webhooks()})
			server.Register("/validate-pools", &admission.Webhook{Handler: admission.HandlerFunc(deny)})
			require.ErrorContains(t, c.Create(t.Context(), &pool{ObjectMeta: named("a")}), reason)
		}

		suite.Webhooks() // for another manager, which leaves this path alone
		require.ErrorContains(t, c.Create(t.Context(), &pool{ObjectMeta: named("a")}), "the second server")
	})
}
