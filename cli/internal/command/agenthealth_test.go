package command

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

func TestStatusDescribesAgentHealth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		object := func(name, ready, key, value string) kind.Instance {
			return &metav1.PartialObjectMetadata{ObjectMeta: metav1.ObjectMeta{
				Name: name, Labels: map[string]string{agentapi.ReadyLabel: ready}, Annotations: map[string]string{key: value},
			}}
		}
		health := healthOf([]kind.Instance{
			object("a", "false", agentapi.OfflineSinceAnnotation, "1999-12-31T23:30:00Z"),
			object("b", "true", agentapi.ProblemAnnotation, "its disk is read-only"),
			object("c", "true", agentapi.ClosedAnnotation, `{"web":{"until":"2000-01-01T00:00:30Z","count":1}}`),
		})
		s := &report{Quorum: true, Machines: []machines{{Resource: "hosts", Total: 3, NotReady: []string{"a"}, agentHealth: health}}}
		s.diagnose(time.Now())
		var out strings.Builder
		s.print(&out)
		for _, want := range []string{
			"2 of 3 ready, 0 draining, 1 unhealthy, 1 closed to a namespace",
			"Problem: hosts that are not ready: a (since 1999-12-31T23:30:00Z, 30m ago)",
			"Problem: hosts that take no new units: b (its disk is read-only)",
			"Warning: hosts on which units fail that work elsewhere: c (closed to units of the namespace web, next trial in 30s)",
		} {
			require.Contains(t, out.String(), want)
		}
	})
}
