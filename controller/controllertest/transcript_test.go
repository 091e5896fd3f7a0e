package controllertest_test

import (
	"errors"
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/deployment"
	"github.com/keelson-dev/keelson/controller/replicaset"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

var (
	update = flag.Bool("update", false, "write testdata/rollout.txt anew")
	runs   = flag.Int("runs", 5, "how many times TestTranscript has to give the same transcript")
)

// rollout changes a Deployment's image, and rolls back from an image that cannot be pulled.
func rollout(t *testing.T) *controllertest.Transcript {
	transcript := controllertest.NewTranscript()
	cp := controllertest.New(t, controllertest.Admission(transcript.Plugin()))
	require.NoError(t, deployment.New(cp.Manager, deployment.Config{}))
	require.NoError(t, replicaset.New(cp.Manager, replicaset.Config{}))
	controllertest.AddNodeAgent(cp, controllertest.NodeAgent{Pull: func(_ *corev1.Pod, image string) (time.Duration, error) {
		if image == "web:missing" {
			return time.Second, errors.New("not found")
		}
		return 5 * time.Second, nil
	}})
	placing, err := scheduler.New(cp.Server.Client(authn.System("scheduler")), plugins.Default(), scheduler.Config{})
	require.NoError(t, err)
	cp.Start()
	cp.Run(placing)
	cp.Apply(`{apiVersion: v1, kind: Node, metadata: {name: rack-1}, status: {allocatable: {cpu: "4", memory: 8Gi, pods: "110"}}}`)
	cp.Apply(`
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 4
  selector: {matchLabels: {app: web}}
  template: {metadata: {labels: {app: web}}, spec: {containers: [{name: web, image: "web:1"}]}}
`)
	for _, image := range []string{"web:2", "web:missing", "web:2"} {
		time.Sleep(time.Minute)
		controllertest.Mutate(cp, kind.Deployment, "default", "web", func(d *appsv1.Deployment) { d.Spec.Template.Spec.Containers[0].Image = image })
	}
	time.Sleep(time.Minute)
	return transcript
}

// TestRepeats compares runs in which watches break, so that informers wait with jitter, and names are generated.
func TestRepeats(t *testing.T) {
	run := func(seed uint64) (text string) {
		synctest.Test(t, func(t *testing.T) {
			transcript := controllertest.NewTranscript()
			cp := controllertest.New(t, controllertest.Admission(transcript.Plugin(), controllertest.Seeded(seed)))
			require.NoError(t, replicaset.New(cp.Manager, replicaset.Config{}))
			cp.Start()
			cp.Idle()
			require.Positive(t, cp.Faults.EndWatches(errors.New("broken")))
			cp.Apply(`{apiVersion: apps/v1, kind: ReplicaSet, metadata: {name: web}, spec: {replicas: 3, selector: {matchLabels: {app: web}},
  template: {metadata: {labels: {app: web}}, spec: {containers: [{name: web, image: web}]}}}}`)
			time.Sleep(time.Minute)
			text = transcript.String()
			for _, pod := range controllertest.List(cp, kind.Pod, "") {
				text += pod.Name + " " + string(pod.UID) + "\n"
			}
		})
		return text
	}
	first := run(1)
	require.Contains(t, first, "create pods default/web-* (3)")
	for range *runs {
		require.Equal(t, first, run(1))
	}
	require.NotEqual(t, first, run(2))
}

func TestTranscript(t *testing.T) {
	for range *runs {
		synctest.Test(t, func(t *testing.T) { rollout(t).Compare(t, "testdata/rollout.txt", *update) })
	}
}

func TestTranscriptWithWindowsLineEndings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		transcript, file := rollout(t), filepath.Join(t.TempDir(), "rollout.txt")
		require.NoError(t, os.WriteFile(file, []byte(strings.ReplaceAll(transcript.String(), "\n", "\r\n")), 0o644))
		transcript.Compare(t, file, false)
	})
}

// TestTranscriptOfRefusals checks that rejected writes are omitted.
func TestTranscriptOfRefusals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		transcript := controllertest.NewTranscript()
		cp := controllertest.New(t, controllertest.Admission(transcript.Plugin()))
		transcript.Clear()
		settings := client.For(cp.Client, kind.ConfigMap)
		first := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "settings"}}
		made, err := settings.Create(t.Context(), first)
		require.NoError(t, err)
		_, err = settings.Create(t.Context(), first)
		require.True(t, apierrors.IsAlreadyExists(err), "%v", err)
		_, err = settings.Update(t.Context(), made)
		require.NoError(t, err, "nothing differs")
		late := made.DeepCopy()
		late.ResourceVersion, late.Data = "1", map[string]string{"a": "b"}
		_, err = settings.Update(t.Context(), late)
		require.True(t, apierrors.IsConflict(err), "%v", err)
		require.NoError(t, settings.Delete(t.Context(), "default", "settings", client.DryRun()))
		require.Equal(t, "0s\n  system:test create configmaps default/settings\n", transcript.String())
	})
}
