package controllerruntime

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/config"
	"sigs.k8s.io/controller-runtime/pkg/metrics/server"
	"sigs.k8s.io/controller-runtime/pkg/webhook"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/admission"
	apiclient "github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/controllertest/managertest"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// start runs a manager that add sets up, and returns a separate client for the test.
func start(t *testing.T, cluster keelson.Config, add func(ctrl.Manager) error) (*managertest.ControlPlane, client.Client) {
	t.Helper()
	cp := managertest.New(t, managertest.Config{Manifests: []string{"testdata/crds"}, Cluster: cluster})
	manager, err := ctrl.NewManager(cp.REST, ctrl.Options{
		Controller:    config.Controller{RecoverPanic: new(false), SkipNameValidation: new(true)},
		Metrics:       server.Options{BindAddress: "0"},
		WebhookServer: webhook.NewServer(webhook.Options{Port: -1, WebhookMux: cp.Webhooks}),
	})
	require.NoError(t, err)
	require.NoError(t, add(manager))
	cp.Run(manager.Start)
	own, err := client.New(cp.Test, client.Options{})
	require.NoError(t, err)
	return cp, own
}

// TestFaults makes a manager's requests fail in each way, and checks that its controller reaches the same state.
func TestFaults(t *testing.T) {
	create := controllertest.Fault{Verb: apiclient.Create, Kind: kind.Deployment.Kind()}
	for name, change := range map[string]func(*controllertest.Fault){
		"refused":         func(f *controllertest.Fault) { f.Count, f.Err = 3, apierrors.NewTooManyRequests("later", 0) },
		"internal error":  func(f *controllertest.Fault) { f.Count, f.Err = 3, errors.New("disk on fire") },
		"conflict":        func(f *controllertest.Fault) { f.Count, f.Conflict = 3, true },
		"lost connection": func(f *controllertest.Fault) { f.Count, f.Err = 3, controllertest.ErrLostReply },
		"lost reply":      func(f *controllertest.Fault) { f.Count, f.LoseReply = 1, true },
		"slow":            func(f *controllertest.Fault) { f.Count, f.Delay = 1, 20*time.Second },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cp, own := start(t, keelson.Config{}, addGames)
				fault := create
				change(&fault)
				injected := cp.Faults.Inject(fault)
				require.NoError(t, own.Create(t.Context(), newGame("duel")))
				cp.Idle()
				require.Equal(t, fault.Count, injected.Hits())
				var servers appsv1.Deployment
				require.NoError(t, own.Get(t.Context(), client.ObjectKey{Namespace: "default", Name: "duel"}, &servers))
			})
		})
	}
}

// TestWatchesEnd checks that a manager's informers see every change, however their watches end.
func TestWatchesEnd(t *testing.T) {
	for name, end := range map[string]error{
		"in order": io.EOF, "too far behind": controllertest.Expired(), "broken": controllertest.ErrLostReply,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cp, own := start(t, keelson.Config{}, addGames)
				cp.Idle()
				require.Positive(t, cp.Faults.EndWatches(end))
				require.NoError(t, own.Create(t.Context(), newGame("duel")))
				time.Sleep(time.Minute) // client-go waits before it watches again
				cp.Idle()
				require.NoError(t, own.Get(t.Context(), client.ObjectKey{Namespace: "default", Name: "duel"}, &appsv1.Deployment{}))
			})
		})
	}
}

// scorer creates a ConfigMap with a generated name for each Game for which its reader finds none, and records that name in the Game.
type scorer struct {
	client.Client
	reader client.Reader
}

func (s scorer) Reconcile(ctx context.Context, req ctrl.Request) (ctrl.Result, error) {
	var made corev1.ConfigMapList
	if err := s.reader.List(ctx, &made, client.InNamespace(req.Namespace), client.MatchingLabels{"game": req.Name}); err != nil || len(made.Items) > 0 {
		return ctrl.Result{}, err
	}
	scores := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: req.Namespace, GenerateName: req.Name + "-", Labels: map[string]string{"game": req.Name}}}
	if err := s.Create(ctx, scores); err != nil {
		return ctrl.Result{}, err
	}
	return ctrl.Result{}, s.Patch(ctx, newGame(req.Name), client.RawPatch("application/merge-patch+json", fmt.Appendf(nil, `{"metadata":{"annotations":{"scores":%q}}}`, scores.Name)))
}

// TestLateInformers catches a controller that trusts a stale cache: it creates more objects before it sees the first. A controller that
// asks the API server does not.
func TestLateInformers(t *testing.T) {
	for name, c := range map[string]struct {
		reader func(ctrl.Manager) client.Reader
		made   int
	}{
		"its cache":      {func(m ctrl.Manager) client.Reader { return m.GetClient() }, 3},
		"the API server": {ctrl.Manager.GetAPIReader, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			cp, own := start(t, keelson.Config{}, func(m ctrl.Manager) error {
				return ctrl.NewControllerManagedBy(m).For(newGame("")).Complete(scorer{m.GetClient(), c.reader(m)})
			})
			cp.Idle() // its informers have started
			cp.Faults.SetLag(5 * time.Second)
			require.NoError(t, own.Create(t.Context(), newGame("duel")))
			cp.Idle()
			var made corev1.ConfigMapList
			require.NoError(t, own.List(t.Context(), &made, client.MatchingLabels{"game": "duel"}))
			require.Len(t, made.Items, c.made, "with what %s knows", name)
		})
	}
}

var rewrite = flag.Bool("rewrite", false, "write the transcripts in testdata instead of comparing with them")

// TestTranscript checks which client wrote what in a whole cluster, from the test's first write on.
func TestTranscript(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		transcript := controllertest.NewTranscript()
		cp, own := start(t, keelson.Config{
			Admission: []admission.Plugin{transcript.Plugin()},
			Nodes:     []keelson.NodeConfig{{Name: "node", Runtime: runtimetest.New(runtimetest.Config{})}},
		}, addGames)
		cp.Idle()
		transcript.Clear()
		require.NoError(t, own.Create(t.Context(), newGame("duel")))
		time.Sleep(time.Hour)
		cp.Idle()
		transcript.Compare(t, "testdata/duel.txt", *rewrite)
	})
}
