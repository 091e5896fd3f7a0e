package proxy_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/proxy"
	"github.com/keelson-dev/keelson/proxy/proxytest"
)

func TestProgrammingLatency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, registry := proxytest.NewCluster(), prometheus.NewPedanticRegistry()
		proxytest.Set(c, kind.Service, proxytest.Service("web", "10.96.0.1", []string{"http:80"}))
		set := func(suffix string, triggered time.Duration) {
			s := proxytest.Slice("web", suffix, []string{"http:8080"}, []string{"10.0.0.1"})
			s.CreationTimestamp.Time = time.Now()
			s.Annotations = map[string]string{corev1.EndpointsLastChangeTriggerTime: time.Now().Add(triggered).Format(time.RFC3339Nano)}
			proxytest.Set(c, kind.EndpointSlice, s)
		}
		set("old", -time.Hour)
		_, stop := start(t, c, &proxytest.Updating{}, proxy.Config{Metrics: registry})
		time.Sleep(time.Minute)
		set("new", -3*time.Second)
		time.Sleep(time.Minute)
		families, err := registry.Gather()
		require.NoError(t, err)
		require.Equal(t, "kubeproxy_network_programming_duration_seconds", families[0].GetName())
		require.EqualValues(t, 1, families[0].Metric[0].Histogram.GetSampleCount())
		require.InDelta(t, 3, families[0].Metric[0].Histogram.GetSampleSum(), 0.1)
		stop()
		families, err = registry.Gather()
		require.NoError(t, err)
		require.Empty(t, families)
	})
}
