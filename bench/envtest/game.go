package main

import (
	"context"
	"strconv"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"
)

// Game is the custom resource that the operator reconciles. Its CRD is in definition.yaml.
type Game struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`
	Spec              GameSpec   `json:"spec"`
	Status            GameStatus `json:"status,omitzero"`
}

// GameSpec is the desired state of a Game.
type GameSpec struct {
	Players int32 `json:"players,omitempty"`
}

// GameStatus is the observed state of a Game.
type GameStatus struct {
	Ready int32 `json:"ready,omitempty"`
}

// DeepCopyObject implements runtime.Object.
func (g *Game) DeepCopyObject() runtime.Object {
	out := *g
	g.ObjectMeta.DeepCopyInto(&out.ObjectMeta)
	return &out
}

// GameList is a list of Games.
type GameList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []Game `json:"items"`
}

// DeepCopyObject implements runtime.Object.
func (l *GameList) DeepCopyObject() runtime.Object {
	out := *l
	l.ListMeta.DeepCopyInto(&out.ListMeta)
	out.Items = make([]Game, len(l.Items))
	for i := range l.Items {
		out.Items[i] = l.Items[i]
		l.Items[i].ObjectMeta.DeepCopyInto(&out.Items[i].ObjectMeta)
	}
	return &out
}

// newScheme has the kinds that the suite uses.
func newScheme() (*runtime.Scheme, error) {
	s := runtime.NewScheme()
	version := schema.GroupVersion{Group: "example.com", Version: "v1"}
	s.AddKnownTypes(version, &Game{}, &GameList{})
	metav1.AddToGroupVersion(s, version)
	return s, corev1.AddToScheme(s)
}

const finalizer = "example.com/table"

// games is the operator.
type games struct{ client.Client }

func addGames(manager ctrl.Manager) error {
	return ctrl.NewControllerManagedBy(manager).For(&Game{}).Owns(&corev1.ConfigMap{}).
		WithOptions(controller.Options{SkipNameValidation: new(true)}).Complete(games{manager.GetClient()})
}

// Reconcile implements reconcile.Reconciler.
func (g games) Reconcile(ctx context.Context, req ctrl.Request) (ctrl.Result, error) {
	game := &Game{}
	if err := g.Get(ctx, req.NamespacedName, game); err != nil {
		return ctrl.Result{}, client.IgnoreNotFound(err)
	}
	table := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: req.Namespace, Name: req.Name}}
	if !game.DeletionTimestamp.IsZero() {
		if err := g.Delete(ctx, table); client.IgnoreNotFound(err) != nil {
			return ctrl.Result{}, err
		}
		controllerutil.RemoveFinalizer(game, finalizer)
		return ctrl.Result{}, client.IgnoreNotFound(g.Update(ctx, game))
	}
	if controllerutil.AddFinalizer(game, finalizer) {
		return ctrl.Result{}, g.Update(ctx, game) // the update triggers another reconcile
	}
	_, err := controllerutil.CreateOrUpdate(ctx, g, table, func() error {
		table.Data = map[string]string{"seats": strconv.Itoa(int(game.Spec.Players))}
		return controllerutil.SetControllerReference(game, table, g.Scheme())
	})
	if err != nil || game.Status.Ready == game.Spec.Players {
		return ctrl.Result{}, err
	}
	game.Status.Ready = game.Spec.Players
	return ctrl.Result{}, g.Status().Update(ctx, game)
}
