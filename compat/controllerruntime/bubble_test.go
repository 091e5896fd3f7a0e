package controllerruntime

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-logr/logr/testr"
	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/config"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"
	"sigs.k8s.io/controller-runtime/pkg/metrics/server"
	"sigs.k8s.io/controller-runtime/pkg/webhook"
	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/controller/controllertest/managertest"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// games keeps a Deployment for each Game, and deletes a Game that is an hour old.
type games struct{ client.Client }

func (g games) Reconcile(ctx context.Context, req ctrl.Request) (ctrl.Result, error) {
	game := newGame(req.Name)
	if err := g.Get(ctx, req.NamespacedName, game); err != nil || !game.GetDeletionTimestamp().IsZero() {
		return ctrl.Result{}, client.IgnoreNotFound(err)
	}
	if age := time.Since(game.GetCreationTimestamp().Time); age < time.Hour {
		servers := &appsv1.Deployment{ObjectMeta: metav1.ObjectMeta{Namespace: req.Namespace, Name: req.Name}}
		_, err := controllerutil.CreateOrUpdate(ctx, g, servers, func() error {
			labels := map[string]string{"game": req.Name}
			servers.Spec.Selector = &metav1.LabelSelector{MatchLabels: labels}
			servers.Spec.Template.Labels = labels
			servers.Spec.Template.Spec.Containers = []corev1.Container{{Name: "server", Image: "game"}}
			return controllerutil.SetControllerReference(game, servers, g.Scheme())
		})
		return ctrl.Result{RequeueAfter: time.Hour - age}, err
	}
	return ctrl.Result{}, g.Delete(ctx, game)
}

func newGame(name string) *unstructured.Unstructured {
	game := &unstructured.Unstructured{Object: map[string]any{"spec": map[string]any{"players": int64(2)}}}
	game.SetGroupVersionKind(schema.GroupVersionKind{Group: "example.com", Version: "v1", Kind: "Game"})
	game.SetNamespace("default")
	game.SetName(name)
	return game
}

// addGames adds the controller and the webhooks.
func addGames(manager ctrl.Manager) error {
	manager.GetWebhookServer().Register("/mutate-games", &webhook.Admission{Handler: admission.HandlerFunc(mode)})
	return errors.Join(
		ctrl.NewWebhookManagedBy(manager, &corev1.ConfigMap{}).WithValidator(guard{}).Complete(),
		ctrl.NewControllerManagedBy(manager).For(newGame("")).Owns(&appsv1.Deployment{}).Complete(games{manager.GetClient()}),
	)
}

// TestHour is the test from the manual.
func TestHour(t *testing.T) {
	duel := newGame("duel")
	synctest.Test(t, func(t *testing.T) { // the hour takes no time
		cp := managertest.New(t, managertest.Config{Manifests: []string{"testdata/crds", "testdata/webhooks"}})
		manager, err := ctrl.NewManager(cp.REST, ctrl.Options{
			Logger:        testr.New(t),
			Controller:    config.Controller{RecoverPanic: new(false), SkipNameValidation: new(true)},
			Metrics:       server.Options{BindAddress: "0"},
			WebhookServer: webhook.NewServer(webhook.Options{Port: -1, WebhookMux: cp.Webhooks}),
		})
		require.NoError(t, err)
		require.NoError(t, addGames(manager))
		cp.Run(manager.Start)
		require.NoError(t, manager.GetClient().Create(t.Context(), duel))
		time.Sleep(time.Hour)
		cp.Idle() // nobody has anything left to do
		require.Error(t, manager.GetClient().Get(t.Context(), client.ObjectKeyFromObject(duel), duel), "it is over, and gone")
	})
}

// TestBubble runs a manager in virtual time, with CRDs and webhooks from a project's files and a node that runs the pods. Within an hour,
// the game is deleted together with all objects that it owns.
func TestBubble(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := managertest.New(t, managertest.Config{
			Manifests: []string{"testdata/crds", "testdata/webhooks"},
			Cluster:   keelson.Config{Nodes: []keelson.NodeConfig{{Name: "node", Runtime: runtimetest.New(runtimetest.Config{})}}},
		})
		manager, err := ctrl.NewManager(cp.REST, ctrl.Options{
			Controller:     config.Controller{SkipNameValidation: new(true)},
			Metrics:        server.Options{BindAddress: "0"},
			WebhookServer:  webhook.NewServer(webhook.Options{Port: -1, WebhookMux: cp.Webhooks}),
			LeaderElection: true, LeaderElectionID: "games", LeaderElectionNamespace: "default", LeaderElectionReleaseOnCancel: true,
		})
		require.NoError(t, err)
		require.NoError(t, addGames(manager))
		cp.Run(manager.Start)

		direct, err := client.New(cp.REST, client.Options{})
		require.NoError(t, err)
		duel := newGame("duel")
		require.NoError(t, direct.Create(t.Context(), duel))
		require.Equal(t, "duel", duel.Object["spec"].(map[string]any)["mode"], "the webhook's default")
		bad := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "bad"}, Data: map[string]string{"secret": "x"}}
		require.ErrorContains(t, direct.Create(t.Context(), bad), "secrets do not belong here")
		cp.Idle()
		var servers appsv1.Deployment
		require.NoError(t, direct.Get(t.Context(), client.ObjectKeyFromObject(duel), &servers))
		require.EqualValues(t, 1, servers.Status.ReadyReplicas, "the node runs the pod")

		time.Sleep(time.Hour)
		cp.Idle()
		require.True(t, apierrors.IsNotFound(direct.Get(t.Context(), client.ObjectKeyFromObject(duel), duel)))
		var pods corev1.PodList
		require.NoError(t, direct.List(t.Context(), &pods))
		require.Empty(t, pods.Items, "what the game owned went with it")
	})
}
