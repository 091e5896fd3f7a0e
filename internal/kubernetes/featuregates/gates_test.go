package featuregates_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/kubernetes/featuregates"
)

func TestParse(t *testing.T) {
	for _, tt := range []struct{ settings, on, off, err string }{
		{settings: "", on: "PodLevelResources", off: "ContainerStopSignals"},
		{settings: "kube:ContainerStopSignals=true EnvFiles=0", on: "ContainerStopSignals", off: "EnvFiles"},
		{settings: "EnvFiles=true AllBeta=false", on: "EnvFiles", off: "WatchList"},
		{settings: "AllAlpha=true AllBeta=true QOSReserved=false", on: "ContainerStopSignals", off: "QOSReserved"},
		{settings: "DynamicResourceAllocation=true", on: "DynamicResourceAllocation", off: "AllAlpha"},
		{settings: "DynamicResourceAllocation=false", err: "feature is locked to true"},
		{settings: "Nonsense=true", err: "unrecognized feature gate: Nonsense"},
		{settings: "EnvFiles", err: "want EnvFiles=true"},
		{settings: "PodLevelResources=false", err: "InPlacePodLevelResourcesVerticalScaling is enabled, but depends on features that are disabled: [PodLevelResources]"},
	} {
		on, err := featuregates.Parse(strings.Fields(tt.settings))
		if tt.err != "" {
			require.ErrorContains(t, err, tt.err)
			continue
		}
		require.NoError(t, err, tt.settings)
		require.True(t, on[tt.on], tt.settings)
		require.Contains(t, on, tt.off)
		require.False(t, on[tt.off], tt.settings)
	}
}
