package controllerruntime

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/config"
	"sigs.k8s.io/controller-runtime/pkg/metrics/server"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/controllertest/managertest"
)

// failing captures the failures that a ControlPlane reports, in place of a test that is expected to fail.
type failing struct {
	testing.TB
	message string
}

func (f *failing) Fatalf(format string, args ...any) {
	f.message = fmt.Sprintf(format, args...)
	panic(f)
}

func (f *failing) Errorf(format string, args ...any) { f.message = fmt.Sprintf(format, args...) }

// fails calls a function that must fail the test.
func (f *failing) fails(t *testing.T, call func()) {
	defer func() { require.Equal(t, any(f), recover(), "it has to fail") }()
	call()
}

// TestIdleFailsWhenAReconcilerWakesItself uses reconcilers that write a new value to the objects that they watch on every call.
func TestIdleFailsWhenAReconcilerWakesItself(t *testing.T) {
	n := 0
	for name, c := range map[string]struct {
		delay   time.Duration // of updates
		message func() string
	}{
		"by a number": {message: func() string {
			n++
			return fmt.Sprint("reconciled ", n, " times")
		}},
		"by the time": {100 * time.Millisecond, func() string { return time.Now().String() }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := &failing{TB: t}
				cp := managertest.New(f, managertest.Config{})
				cp.Faults.Inject(controllertest.Fault{Verb: "update", Delay: c.delay})
				manager, err := ctrl.NewManager(cp.REST, ctrl.Options{
					Controller: config.Controller{SkipNameValidation: new(true)}, Metrics: server.Options{BindAddress: "0"},
				})
				require.NoError(t, err)
				require.NoError(t, ctrl.NewControllerManagedBy(manager).For(&corev1.Pod{}).Complete(reconcile.Func(func(ctx context.Context, req ctrl.Request) (ctrl.Result, error) {
					var pod corev1.Pod
					if err := manager.GetClient().Get(ctx, req.NamespacedName, &pod); err != nil {
						return ctrl.Result{}, client.IgnoreNotFound(err)
					}
					pod.Status.Message = c.message()
					return ctrl.Result{}, manager.GetClient().Status().Update(ctx, &pod)
				})))
				cp.Run(manager.Start)
				require.NoError(t, manager.GetClient().Create(t.Context(), &corev1.Pod{
					ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "p"}, Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "c", Image: "i"}}},
				}))
				f.fails(t, cp.Idle)
				require.Contains(t, f.message, "not idle: Pod default/p was written 1000 times within 2m0s, by ")
				require.Contains(t, f.message, filepath.Base(os.Args[0]), "the program")
			})
		})
	}
}

func TestIdleFailsWhenTheManagerHasEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &failing{TB: t}
		cp := managertest.New(f, managertest.Config{})
		cp.Run(func(context.Context) error {
			<-time.After(time.Minute)
			return errors.New("leader election lost")
		})
		cp.Idle()
		time.Sleep(time.Hour)
		f.fails(t, cp.Idle)
		require.Equal(t, "managertest: not idle: the function passed to Run has ended: leader election lost", f.message)
	})
}

func TestManifestsOfAFolderWithoutAny(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		folder := t.TempDir()
		require.NoError(t, os.WriteFile(filepath.Join(folder, "kustomization.yaml"), []byte("resources: [bases/games.yaml]"), 0o600))
		f := &failing{TB: t}
		f.fails(t, func() { managertest.New(f, managertest.Config{Manifests: []string{folder}}) })
		require.Contains(t, f.message, "the folder "+folder+" has no CustomResourceDefinition")
	})
}
