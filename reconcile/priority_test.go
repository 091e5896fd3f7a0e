package reconcile_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/reconcile"
)

func TestMinIntervalKeepsThePriorityOfAKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow := func(context.Context, request) (result, error) {
			time.Sleep(time.Second)
			return result{MinInterval: 5 * time.Second}, nil
		}
		r := start(t, slow, reconcile.Config{Resync: 3 * time.Second}, fixed(strings.Split("abcdefghijklmnopqrstuvwxyz", "")...))
		r.after(time.Minute + time.Second/2)
		r.Enqueue("a")
		require.Equal(t, "1m1s a enqueued true", r.after(2 * time.Second)[0], "the resyncs have not become changes")
		r.Enqueue("a")
		require.Contains(t, strings.Join(r.after(6*time.Second), "\n"), "a enqueued", "the change has not become a resync")
	})
}
