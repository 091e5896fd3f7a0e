package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestBothSidesDoTheSameWork(t *testing.T) {
	var out strings.Builder
	require.NoError(t, run(&out, 1, 2))
	require.Equal(t, 10, strings.Count(out.String(), " ns |"))
	require.ErrorContains(t, run(&out, 0, 2), "want 1 or more")
}
