package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLaterChange(t *testing.T) {
	generation := symptom{"extra body.metadata.generation", "autoscaling/v2/horizontalpodautoscalers"}
	require.Contains(t, laterChange("1.34", generation), "HPA")
	require.Empty(t, laterChange("1.37", generation))
	require.Empty(t, laterChange("1.34", symptom{generation.signature, "v1/pods"}))
	require.Empty(t, laterChange("1.34", symptom{"missing body.metadata.generation", generation.resource}))
	require.Empty(t, laterChange("1.34", symptom{"status 201, not 422: ownerReferences.uid: Invalid value: must not be empty", "v1/pods"}))
}

func TestGateFlags(t *testing.T) {
	require.Equal(t, []string{"--feature-gates=ImageVolume=true"}, gateFlags(`
		kube:ContainerStopSignals=true|false (ALPHA - default=false)
		kube:ImageVolume=true|false (BETA - default=false)
		kube:MutatingAdmissionPolicy=true|false (BETA - default=false)
		kube:PodLevelResources=true|false (BETA - default=true)`))
}
