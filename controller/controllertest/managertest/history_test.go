package managertest_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

func TestHistoryJudgesTheSpecOfAnotherSample(t *testing.T) {
	for _, untaints := range []bool{true, false} {
		operator := formOperator(t, func(ctx context.Context, c client.Client, f *form) error {
			_, err := client.For(c, kind.Node).Mutate(ctx, "", "worker", func(node *corev1.Node) error {
				if f.Spec.A == 5 {
					node.Spec.Taints = []corev1.Taint{{Key: "example.com/form", Effect: corev1.TaintEffectNoSchedule}}
				} else if untaints {
					node.Spec.Taints = nil
				}
				return nil
			})
			return err
		})
		operator.Samples = append(operator.Samples, tempFile(t, "{apiVersion: v1, kind: Node, metadata: {name: worker}}"))
		operator.Values = map[string][]any{"spec.a": {6}, "spec.b": {}, "spec.c": {}, "spec.d": {}}
		report := operator.Search(t)
		require.NotContains(t, report.String(), "not judged")
		require.NotContains(t, report.String(), "without a visible effect")
		if untaints {
			require.Empty(t, report.Findings)
			continue
		}
		require.Len(t, report.Findings, 1)
		require.Equal(t, "history", report.Findings[0].Check)
		require.Contains(t, report.Findings[0].String(), "Node worker: spec.taints")
	}
}

func TestHistoryJudgesATaintAfterALabelChanges(t *testing.T) {
	operator := formOperator(t, func(ctx context.Context, c client.Client, _ *form) error {
		_, err := client.For(c, kind.Node).Mutate(ctx, "", "worker", func(node *corev1.Node) error {
			if node.Labels["pool"] == "gpu" {
				node.Spec.Taints = []corev1.Taint{{Key: "example.com/form", Effect: corev1.TaintEffectNoSchedule}}
			}
			return nil
		})
		return err
	})
	operator.Samples = append(operator.Samples, tempFile(t, "{apiVersion: v1, kind: Node, metadata: {name: worker, labels: {pool: gpu}}}"))
	operator.Values = map[string][]any{"spec.a": {}, "spec.b": {}, "spec.c": {}, "spec.d": {}}
	report := operator.Search(t)
	require.NotEmpty(t, report.Findings, report)
	require.Contains(t, report.Findings[0].Replay, "metadata.labels")
	require.Contains(t, report.Findings[0].String(), "Node worker: spec.taints")
}

func TestHistoryExcusesADefaultOfTheController(t *testing.T) {
	operator := formOperator(t, func(ctx context.Context, c client.Client, f *form) error {
		_, err := client.For(c, forms).Mutate(ctx, f.Namespace, f.Name, func(now *form) error {
			if now.Spec.B == 5 {
				now.Spec.B = 2 * now.Spec.A
			}
			return nil
		})
		return err
	})
	operator.Values = map[string][]any{"spec.a": {6}, "spec.b": {}, "spec.c": {}, "spec.d": {}}
	report := operator.Search(t)
	require.Empty(t, report.Findings)
	require.Contains(t, report.String(), "because of a default")
}
