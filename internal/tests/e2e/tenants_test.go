package e2e_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/internal/conn/streamlimit"
)

// withBoundPod runs a test in a cluster whose pod default/web requests one CPU of a node.
func withBoundPod(t *testing.T, cfg keelson.Config, test func(*testing.T, *keelson.Cluster)) {
	synctest.Test(t, func(t *testing.T) {
		cfg.Listener = memnet.Listen("api")
		cluster, err := keelson.New(cfg)
		require.NoError(t, err)
		ctx, stop := context.WithCancel(t.Context())
		stopped := make(chan error, 1)
		go func() { stopped <- cluster.Run(ctx) }()
		defer func() {
			stop()
			require.NoError(t, <-stopped)
		}()
		_, err = client.For(cluster.Client(), kind.Node).Create(ctx, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n"}})
		require.NoError(t, err)
		time.Sleep(time.Second)
		cpu := corev1.ResourceRequirements{Requests: corev1.ResourceList{"cpu": resource.MustParse("1")}}
		_, err = client.For(cluster.Client(), kind.Pod).Create(ctx, &corev1.Pod{
			ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "web"},
			Spec:       corev1.PodSpec{NodeName: "n", Containers: []corev1.Container{{Name: "c", Image: "i", Resources: cpu}}},
		})
		require.NoError(t, err)
		test(t, cluster)
	})
}

func TestPodsAndUnitsShareAResourceQuota(t *testing.T) {
	type build = kind.Object[struct{}, agent.UnitStatus]
	builds := kind.Must(kind.Define[struct{}, agent.UnitStatus]("example.com/v1", "Build"))
	runners := kind.Must(kind.Define[struct{}, struct{}]("example.com/v1", "Runner")).ClusterScoped()
	needs := func(*build) agent.Needs { return agent.Needs{Resources: agent.Resources{"cpu": 2, "slots": 1}} }
	withBoundPod(t, keelson.Config{
		Kinds:  []*kind.Kind{builds.Kind(), runners.Kind()},
		Agents: []controlplane.Agents{{Kind: runners.Kind(), Runs: []agent.AnyUnits{agent.Units[*build]{Kind: builds, Needs: needs}}}},
	}, func(t *testing.T, cluster *keelson.Cluster) {
		meta := metav1.ObjectMeta{Namespace: "default", GenerateName: "n"}
		_, err := client.For(cluster.Client(), builds).Create(t.Context(), &build{ObjectMeta: meta})
		require.NoError(t, err)
		one := resource.MustParse("1")
		spec := corev1.ResourceQuotaSpec{Hard: corev1.ResourceList{"cpu": resource.MustParse("4"), "requests.slots": one, "pods": one}}
		_, err = client.For(cluster.Client(), kind.ResourceQuota).Create(t.Context(), &corev1.ResourceQuota{ObjectMeta: meta, Spec: spec})
		require.NoError(t, err)
		time.Sleep(time.Second)
		_, err = client.For(cluster.Client(), builds).Create(t.Context(), &build{ObjectMeta: meta})
		require.ErrorContains(t, err, "requested: cpu=2,requests.slots=1, used: cpu=3,requests.slots=1,")
	})
}

func TestStreamsToNodesHaveShares(t *testing.T) {
	full := func(ctx context.Context, _ *corev1.Node) (net.Conn, error) {
		return nil, streamlimit.User.Exceeded(fmt.Sprint(streamlimit.ClaimOf(ctx)))
	}
	withBoundPod(t, keelson.Config{DialNode: full}, func(t *testing.T, cluster *keelson.Cluster) {
		units := map[string]string{"namespaces/default/pods/web/log": `pods \"default/web\"`, "nodes/n/proxy/": `nodes \"n\"`}
		for path, unit := range units {
			w := httptest.NewRecorder()
			cluster.HandlerFor(authn.System("admin")).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/api/v1/"+path, nil))
			require.Equal(t, http.StatusTooManyRequests, w.Code, "%s", w.Body)
			require.Contains(t, w.Body.String(), `user \"system:admin\" 750 `+unit)
		}
	})
}
