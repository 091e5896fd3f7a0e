package managertest_test

import (
	"context"
	"os"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client"
)

func TestASearchHidesTheKubeconfig(t *testing.T) {
	own := tempFile(t, "{apiVersion: v1, kind: Config}")
	t.Setenv("KUBECONFIG", own)
	var failure atomic.Pointer[error]
	operator := formOperator(t, func(ctx context.Context, c client.Client, f *form) error {
		_, err := os.ReadFile(os.Getenv("KUBECONFIG"))
		failure.Store(&err)
		return copyForm()(ctx, c, f)
	})
	operator.Explorer.Only = []string{"restart"}
	operator.Search(t)

	require.ErrorContains(t, *failure.Load(), "Explore hides your kubeconfig")
	require.NotErrorIs(t, *failure.Load(), os.ErrNotExist, "client-go would try the cluster that the test runs in")
	require.Equal(t, own, os.Getenv("KUBECONFIG"))
}
