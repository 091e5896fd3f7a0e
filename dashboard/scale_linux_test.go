package dashboard_test

import (
	"fmt"
	"net/http"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/dashboard"
)

// Benchmark30000Pods reports the CPU time of a page, including the API server's. One pod changes before each page.
func Benchmark30000Pods(b *testing.B) {
	f := start(b, keelson.Config{Without: keelson.Controllers | keelson.Scheduler})
	f.apply(`{apiVersion: v1, kind: ServiceAccount, metadata: {name: default, namespace: default}}`)
	for i := range 30_000 {
		_, err := client.For(f.Client(), kind.Pod).Create(b.Context(), &corev1.Pod{
			ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: fmt.Sprintf("app-%d-%d", i%300, i), Labels: map[string]string{"app": fmt.Sprint("app-", i%300)}},
			Spec:       corev1.PodSpec{NodeName: fmt.Sprint("node-", i%1000), Containers: []corev1.Container{{Name: "app", Image: "app:1"}}},
		})
		require.NoError(b, err)
	}
	cpu := func() time.Duration {
		var usage syscall.Rusage
		require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
		return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}
	ann, changes := logIn(b, f.ui, "admin-token"), 0
	ann.source("?kind=pods", http.StatusOK)
	for _, c := range [][2]string{{"first", "?kind=pods"}, {"page", "?kind=pods&page=300"}, {"search", "?kind=pods&q=app-17"}, {"sort", "?kind=pods&sort=-Node"}, {"overview", "?"}} {
		b.Run(c[0], func(b *testing.B) {
			began, size, viewer := cpu(), 0, ann
			for b.Loop() {
				changes++
				f.apply(fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: app-0-0, namespace: default, labels: {change: "%d"}}}`, changes))
				if c[0] == "first" {
					viewer = logIn(b, dashboard.New(f), "admin-token")
				}
				size = len(viewer.source(c[1], http.StatusOK))
			}
			b.ReportMetric(float64((cpu()-began).Milliseconds())/float64(b.N), "cpu-ms/op")
			b.ReportMetric(float64(size), "B/page")
		})
	}
}
