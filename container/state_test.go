package container

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestUpdatedSecretsStayMaskedAfterARollback(t *testing.T) {
	first, second := []byte("first"), []byte("second")
	r := &run{dir: t.TempDir(), state: &state{Masks: [][]byte{first}}}
	r.state.addUpdate("login", values{"password": second})
	require.NoError(t, r.saveState())
	require.Equal(t, r.state, r.loadState())

	var released struct{ Masks [][]byte }
	require.NoError(t, loadJSON(filepath.Join(r.dir, stateFile), &released))
	require.Equal(t, [][]byte{first, second}, released.Masks)
}
