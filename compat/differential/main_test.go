package main

import (
	"errors"
	"io"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestExitStatus(t *testing.T) {
	crash := errors.New("the server exited")
	require.Equal(t, 0, exitStatus(io.Discard, options{}, 0, nil))
	require.Equal(t, 3, exitStatus(io.Discard, options{}, 2, nil))
	require.Equal(t, 1, exitStatus(io.Discard, options{}, 0, crash))
	require.Equal(t, 1, exitStatus(io.Discard, options{}, 2, crash), "differences must not hide a crash")
}
