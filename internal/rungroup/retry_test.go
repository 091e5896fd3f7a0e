package rungroup

import (
	"errors"
	"io"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
)

func TestEachLineNamesItsComponent(t *testing.T) {
	failures, full := NewFailures(zap.NewNop()), errors.New("full")
	failures.Report("CAs", errors.Join(full, io.EOF, full, full))
	require.EqualError(t, failures.Err(), "CAs: full\nCAs: EOF")
	require.ErrorIs(t, failures.Err(), io.EOF)
}
