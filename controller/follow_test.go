package controller

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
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
		time.Sleep(unavailableDelay + time.Millisecond)
		f.mu.Lock()
		defer f.mu.Unlock()
		require.Equal(t, 1, f.lists)
	})
}
