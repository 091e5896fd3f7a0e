package kubelet_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// TestTerminationMessages covers termination messages from files and from logs.
func TestTerminationMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		long := strings.Repeat("x", 1000) + strings.Repeat("y", 4096)
		n := newNode(t, runtimetest.New(runtimetest.Config{Behave: func(p runtimetest.Process) runtimetest.Behavior {
			return map[string]runtimetest.Behavior{
				"says":   {Exits: true, LastWords: "done"},
				"own":    {Exits: true, Code: 3, LastWords: "because", Stdout: "log\n"},
				"silent": {Exits: true, Code: 1, Stdout: "only a log\n"},
				"logs":   {Exits: true, Code: 1, Stdout: "the log\n"},
				"fine":   {Exits: true, Stdout: "nobody asks\n"},
				"long":   {Exits: true, LastWords: long},
			}[p.Container]
		}}))
		messages := func(pod *corev1.Pod) map[string]string {
			out := map[string]string{}
			for _, c := range pod.Status.ContainerStatuses {
				out[c.Name] = c.State.Terminated.Message
			}
			return out
		}
		ended := func(p *corev1.Pod) bool {
			return p.Status.Phase == corev1.PodFailed || p.Status.Phase == corev1.PodSucceeded
		}
		n.run(podOf("many", `restartPolicy: Never
containers:
- {name: says, image: app}
- {name: own, image: app, terminationMessagePath: /tmp/why, terminationMessagePolicy: FallbackToLogsOnError}
- {name: silent, image: app}
- {name: logs, image: app, terminationMessagePolicy: FallbackToLogsOnError}
- {name: fine, image: app, terminationMessagePolicy: FallbackToLogsOnError}
- {name: long, image: app}`))
		require.Equal(t, map[string]string{
			"says": "done", "own": "because", "silent": "", "logs": "the log\n", "fine": "", "long": strings.Repeat("y", 2048),
		}, messages(n.wait("many", ended)), "six containers share 12 KiB")

		n.run(podOf("one", "restartPolicy: Never\ncontainers: [{name: long, image: app}]"))
		require.Equal(t, strings.Repeat("y", 4096), messages(n.wait("one", ended))["long"], "the end of what is too long")
	})
}
