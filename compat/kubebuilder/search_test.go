package kubebuilder

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"

	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/controllertest/managertest"
)

// cacheOperator is the operator of TestOperator, limited to some classes. A manager writes its cache into the client options that it has.
func cacheOperator(classes ...string) managertest.Operator {
	options := ctrl.Options{Scheme: scheme, LeaderElection: true, Client: client.Options{Cache: &client.CacheOptions{}}}
	return managertest.Operator{
		Manifests: []string{"config/crd/bases", "config/webhook"},
		RBAC:      []string{"config/rbac"},
		Samples:   []string{"config/samples"},
		Main: managertest.Manager(ctrl.NewManager, options, func(_ context.Context, m ctrl.Manager) error {
			return (&CacheReconciler{Client: m.GetClient()}).SetupWithManager(m)
		}),
		Explorer: controllertest.Explorer{Only: classes, Pairs: -1, Replays: -1, Budget: -1},
	}
}

func TestManual(t *testing.T) {
	defer func(old bool) { *buggy = old }(*buggy)
	*buggy = true
	operator := cacheOperator("edit")
	report := operator.Search(t)
	require.Len(t, report.Findings, 1)
	require.Contains(t, report.String(), "permissions that no run used in this partial search: deployments.apps (delete)")
	page, err := os.ReadFile("../../docs/explore.md")
	require.NoError(t, err)
	for line := range strings.Lines(report.Findings[0].String()) {
		if !strings.Contains(line, " status") && !strings.Contains(line, "replay:") {
			require.Contains(t, string(page), line)
		}
	}

	operator.Values = map[string][]any{
		"spec.image":        {"memcached:1.7"}, // instead of generated values
		"spec.nodeSelector": {},                // not varied
	}
	operator.OneWay = []string{"spec.image"} // never changed back
	operator.Setup = func(t *controllertest.T, cp *managertest.ControlPlane) {
		t.Ignore("Deployment", "no-op") // each report prints the calls to use
		cp.Apply(`{apiVersion: v1, kind: ConfigMap, metadata: {name: operator-settings}}`)
	}
	operator.Explorer = controllertest.Explorer{Runs: 1000, Only: []string{"edit"}}
	operator.Explore(t)
}

// TestImpersonation relies on a replay, which fails unless its fault occurs.
func TestImpersonation(t *testing.T) {
	operator := cacheOperator()
	main := operator.Main
	operator.Main = func(ctx context.Context, p managertest.Process) error {
		p.REST.Impersonate.UserName, p.REST.Impersonate.Groups = "operator", []string{"system:masters"}
		return main(ctx, p)
	}
	operator.Explorer.Replay = "seed=0;crash-after@1:create Deployment default/sessions#1"
	operator.Explore(t)
}

func TestFailover(t *testing.T) {
	report := cacheOperator("failover").Search(t)
	require.Empty(t, report.Findings)
	require.Positive(t, report.Singles)
	require.Zero(t, report.Inconclusive)
}

func TestWebhookPanics(t *testing.T) {
	operator := cacheOperator()
	operator.Main = managertest.Manager(ctrl.NewManager, ctrl.Options{}, func(_ context.Context, m ctrl.Manager) error {
		handler := admission.HandlerFunc(func(context.Context, admission.Request) admission.Response { panic("broken") })
		m.GetWebhookServer().Register("/validate-cache", &admission.Webhook{Handler: handler})
		return nil
	})
	findings := operator.Search(t).Findings
	require.Len(t, findings, 1)
	require.Equal(t, "panic", findings[0].Check)
}

// TestAcceptedFile requires the manual to show what is written for the finding of TestManual.
func TestAcceptedFile(t *testing.T) {
	defer func(old bool) { *buggy = old }(*buggy)
	*buggy = true
	t.Setenv("KEELSON_ACCEPT", "1")
	operator := cacheOperator()
	operator.Explorer.Replay = "seed=0;input=edit spec.nodeSelector#1"
	operator.Explorer.Accepted = filepath.Join(t.TempDir(), "accepted.txt")
	operator.Explore(t)
	written, err := os.ReadFile(operator.Explorer.Accepted)
	require.NoError(t, err)
	page, err := os.ReadFile("../../docs/explore.md")
	require.NoError(t, err)
	_, finding, _ := strings.Cut(string(written), "\n\n")
	require.NotEmpty(t, finding)
	require.Contains(t, string(page), finding)
}

func TestWithoutExploring(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		operator := cacheOperator()
		cp := managertest.New(t, managertest.Config{Manifests: operator.Manifests, SimulatePods: true})
		cp.Deploy(operator.Main)
		cp.Idle()
		cp.Apply(`{apiVersion: example.com/v1, kind: Cache, metadata: {name: a}, spec: {image: a, replicas: 2, nodeSelector: {gpu: any}}}`)
		cp.Idle()
		c, err := client.New(cp.Test, client.Options{Scheme: scheme})
		require.NoError(t, err)
		cache := &Cache{}
		require.NoError(t, c.Get(t.Context(), client.ObjectKey{Namespace: "default", Name: "a"}, cache))
		require.EqualValues(t, 2, cache.Status.ReadyReplicas)
	})
}
