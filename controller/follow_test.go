package controller

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/resume"
)

// The fake ignores timeoutSeconds, as a dead connection would.
func TestWatchesAreRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake()
		var watches atomic.Int32
		f.setHook(func(req *client.Request) error {
			if req.Verb == client.Watch && assert.NotNil(t, req.List.TimeoutSeconds) {
				assert.InDelta(t, 450, *req.List.TimeoutSeconds, 150)
				watches.Add(1)
			}
			return nil
		})
		runs(t, NewInformer(f, kind.ConfigMap, InformerConfig{}))
		time.Sleep(time.Hour)
		require.InDelta(t, 9, watches.Load(), 3)
		f.mu.Lock()
		defer f.mu.Unlock()
		require.Equal(t, 1, f.lists, "a renewal resumes the watch")
	})
}

func TestInProcessInformerResumesSoonAfterAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake()
		f.setHook(func(*client.Request) error { return apierrors.NewServiceUnavailable("no quorum") })
		runs(t, NewInformer(local{f}, kind.ConfigMap, InformerConfig{}))
		time.Sleep(10 * time.Minute)
		f.setHook(nil)
		time.Sleep(resume.UnavailableDelay + time.Millisecond)
		f.mu.Lock()
		defer f.mu.Unlock()
		require.Equal(t, 1, f.lists)
	})
}

// strictClient fails a watch at each ConfigMap with the label value=bad.
type strictClient struct{ *fake }

type undecodableWatcher struct{ client.Watcher }

func (u strictClient) Watch(ctx context.Context, req *client.Request) (client.Watcher, error) {
	w, err := u.fake.Watch(ctx, req)
	return undecodableWatcher{w}, err
}

func (w undecodableWatcher) Next(ctx context.Context) (client.Event, error) {
	event, err := w.Watcher.Next(ctx)
	if cm, ok := event.Object.(*corev1.ConfigMap); ok && cm.Labels["value"] == "bad" {
		return client.Event{}, errors.New("cannot decode")
	}
	return event, err
}

func TestInformerGetsPastAnUndecodableEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake()
		maps := client.For(f, kind.ConfigMap)
		_, err := maps.Create(t.Context(), configMap("a", "b", ""))
		require.NoError(t, err)
		informer := NewInformer(strictClient{f}, kind.ConfigMap, InformerConfig{})
		runs(t, informer)
		require.NoError(t, informer.Wait(t.Context()))
		for _, value := range []string{"bad", "corrected"} {
			_, err := maps.Mutate(t.Context(), "a", "b", func(cm *corev1.ConfigMap) error {
				cm.Labels = map[string]string{"value": value}
				return nil
			})
			require.NoError(t, err)
		}
		time.Sleep(time.Second)
		cm, _ := informer.Get("a", "b")
		require.Equal(t, "corrected", cm.Labels["value"])
	})
}
