package gateway

import (
	"net/http"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

func BenchmarkMeter(b *testing.B) {
	all, err := registerMetrics(prometheus.NewRegistry(), kind.Pod.Kind())
	require.NoError(b, err)
	target := &Target{Namespace: "default", Set: "web"}
	b.ReportAllocs()
	for b.Loop() {
		m := newMeter(all)
		m.assign(target, false)
		m.assign(target, true)
		m.respond()
		m.end(outcome{source: fromUnit, code: http.StatusOK})
	}
}
