package wire

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

func TestOnlyTheLastResponsesAreKept(t *testing.T) {
	f, obj := newForms(DefaultFormBytes), kind.ConfigMap.New()
	all := make([]client.Forms, 3*recentForms)
	count := func() (kept int) {
		for i := range all {
			if all[i].Kept(client.FormJSON).Load() != nil {
				kept++
			}
		}
		return kept
	}
	for i := range all {
		written, err := f.writtenJSON(kind.ConfigMap.Kind(), obj, &all[i])
		require.NoError(t, err)
		watched, err := f.json(kind.ConfigMap.Kind(), obj, &all[i])
		require.NoError(t, err)
		require.Same(t, &written[0], &watched[0], "a watch shares the encoding")
	}
	require.Equal(t, recentForms, count())
	f.expire()
	require.Zero(t, count())
}
