package kubelet_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// undoableDeletions shows a pod as deleted for as long as it has the label "deletion". Removing the label is like restoring a backup.
type undoableDeletions struct{ client.Client }

func (c undoableDeletions) Watch(ctx context.Context, req *client.Request) (client.Watcher, error) {
	w, err := c.Client.Watch(ctx, req)
	return deletionWatcher{w}, err
}

type deletionWatcher struct{ client.Watcher }

func (w deletionWatcher) Next(ctx context.Context) (client.Event, error) {
	event, err := w.Watcher.Next(ctx)
	if pod, ok := event.Object.(*corev1.Pod); ok {
		switch pod.Labels["deletion"] {
		case "forced":
			event.Type = client.Deleted
		case "graceful":
			event.Object = pod.DeepCopy()
			event.Object.SetDeletionTimestamp(new(metav1.Now()))
		}
	}
	return event, err
}

func TestPodRunsAgainWhenARestoreUndoesItsDeletion(t *testing.T) {
	for name, c := range map[string]struct {
		deletion    string
		undoneAfter time.Duration
	}{
		"forced, while it stops":   {"forced", time.Second},
		"forced, after it stopped": {"forced", time.Minute},
		"graceful, while it stops": {"graceful", time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNode(t, runtimetest.New(runtimetest.Config{}))
				n.stop()
				n.api = undoableDeletions{n.api}
				n.start()
				n.run(podOf("web", `containers: [{name: main, image: app, command: [serve], lifecycle: {preStop: {sleep: {seconds: 10}}}}]`))
				n.wait("web", ready)
				before := n.processes("web")
				controllertest.Mutate(n.cp, kind.Pod, "default", "web", func(p *corev1.Pod) {
					p.Labels = map[string]string{"deletion": c.deletion}
				})
				time.Sleep(c.undoneAfter)
				controllertest.Mutate(n.cp, kind.Pod, "default", "web", func(p *corev1.Pod) { p.Labels = nil })
				time.Sleep(time.Minute)
				require.Len(t, n.processes("web"), 1)
				require.NotEqual(t, before, n.processes("web"))
				require.True(t, ready(controllertest.Get(n.cp, kind.Pod, "default", "web")))

				require.NoError(t, client.For(n.cp.Client, kind.Pod).Delete(t.Context(), "default", "web"))
				time.Sleep(9 * time.Second)
				require.Len(t, n.processes("web"), 1, "the next deletion has its own grace period")
				time.Sleep(time.Minute)
				require.Empty(t, n.processes("web"))
			})
		})
	}
}
