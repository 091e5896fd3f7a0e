package envtestsuite

import (
	"context"
	"testing"
	"time"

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
			server := suite.WebhookServer(webhook.NewServer(webhook.Options{}))
			server.Register("/validate-pools", &admission.Webhook{Handler: admission.HandlerFunc(deny)})
			require.ErrorContains(t, c.Create(t.Context(), &pool{ObjectMeta: named("a")}), reason)
		}

		suite.Webhooks() // for another manager, which leaves this path alone
		require.ErrorContains(t, c.Create(t.Context(), &pool{ObjectMeta: named("a")}), "the second server")

		time.Sleep(90 * 24 * time.Hour) // envtest's certificate lasts for a week
		require.ErrorContains(t, c.Create(t.Context(), &pool{ObjectMeta: named("a")}), "the second server")
	})
}
