package controllers_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/cronjob"
	"github.com/keelson-dev/keelson/controller/daemonset"
	"github.com/keelson-dev/keelson/controller/deployment"
	"github.com/keelson-dev/keelson/controller/endpointslice"
	"github.com/keelson-dev/keelson/controller/job"
	"github.com/keelson-dev/keelson/controller/podautoscaler"
	"github.com/keelson-dev/keelson/controller/replicaset"
	"github.com/keelson-dev/keelson/controller/statefulset"
)

// TestWhyNothingMoves asks for explanations of objects that are waiting, each for a different reason.
func TestWhyNothingMoves(t *testing.T) {
	const (
		pod   = "template: {metadata: {labels: {app: a}}, spec: {nodeName: n1, containers: [{name: c, image: IMAGE}]}}"
		apps  = "apiVersion: apps/v1\nkind: "
		set   = "\nmetadata: {name: a}\nspec:\n  selector: {matchLabels: {app: a}}\n  "
		batch = "apiVersion: batch/v1\nkind: "
		once  = "template: {spec: {restartPolicy: Never, nodeName: n1, containers: [{name: c, image: good}]}}"
	)
	good, bad := strings.ReplaceAll(pod, "IMAGE", "good"), strings.ReplaceAll(pod, "IMAGE", "bad")
	for name, c := range map[string]struct {
		steps []string
		want  []string // substrings of the response's lines, in order
	}{
		"a Deployment that is complete": {[]string{apps + "Deployment" + set + good}, []string{"deployment default/a at 00:00:0"}},
		"a Deployment whose new pods are not ready": {
			[]string{apps + "Deployment" + set + "replicas: 4\n  " + good, apps + "Deployment" + set + "replicas: 4\n  " + bad},
			[]string{
				"rolling out: 2 of 4 pods have the new template, 3 have an earlier one, 3 are available; maxUnavailable is 1, maxSurge 1",
				"2 of 2 pods not ready; a-",
			}},
		"a paused Deployment": {
			[]string{apps + "Deployment" + set + good, apps + "Deployment" + set + "paused: true\n  " + bad}, []string{"it is paused (spec.paused)"}},
		"a StatefulSet that goes in order": {
			[]string{apps + "StatefulSet" + set + "replicas: 3\n  serviceName: a\n  " + bad}, []string{"1 of 3 pods exist, one after the other, each when the one before is available; 1 of 1 pods not ready; a-0 on n1"}},
		"a DaemonSet without a node": {[]string{apps + "DaemonSet" + set + good}, []string{"no node fits its nodeSelector"}},
		"a suspended Job":            {[]string{batch + "Job\nmetadata: {name: a}\nspec:\n  suspend: true\n  " + once}, []string{"it is suspended (spec.suspend)"}},
		"a Job that works":           {[]string{batch + "Job\nmetadata: {name: a}\nspec:\n  completions: 3\n  " + once}, []string{"1 pods run, 0 have succeeded of 3"}},
		"a CronJob": {[]string{batch + "CronJob\nmetadata: {name: a}\nspec:\n  schedule: '0 5 * * *'\n  timeZone: Etc/UTC\n  jobTemplate: {spec: {" + once + "}}"},
			[]string{"the next run is due at Sat, 01 Jan 2000 05:00:00 +0000"}},
		"a suspended CronJob": {[]string{batch + "CronJob\nmetadata: {name: a}\nspec:\n  schedule: '0 5 * * *'\n  suspend: true\n  jobTemplate: {spec: {" + once + "}}"},
			[]string{"it is suspended (spec.suspend)"}},
		"a Service that nobody answers": {[]string{"apiVersion: v1\nkind: Service\nmetadata: {name: a}\nspec: {clusterIP: None, selector: {app: b}}"},
			[]string{"no pod with an address has the labels of its selector (app=b)"}},
		"an autoscaler without a target": {[]string{"apiVersion: autoscaling/v2\nkind: HorizontalPodAutoscaler\nmetadata: {name: a}\n" +
			"spec: {maxReplicas: 3, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: b}}"}, []string{"The scale of the target can't be read"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cp := controllertest.New(t, controllertest.Timeout(time.Hour))
				controllertest.AddNodeAgent(cp, controllertest.NodeAgent{Ready: func(p *corev1.Pod) bool { return p.Spec.Containers[0].Image == "good" }})
				for _, err := range []error{
					deployment.New(cp.Manager, deployment.Config{}), replicaset.New(cp.Manager, replicaset.Config{}), statefulset.New(cp.Manager, statefulset.Config{}),
					daemonset.New(cp.Manager, daemonset.Config{}), job.New(cp.Manager, job.Config{}), cronjob.New(cp.Manager, cronjob.Config{}),
					endpointslice.New(cp.Manager, endpointslice.Config{}), podautoscaler.New(cp.Manager, podautoscaler.Config{}),
				} {
					require.NoError(t, err)
				}
				cp.Start()
				var about controller.Explanation
				for _, step := range c.steps {
					objs := cp.Apply(step)
					cp.Idle()
					<-time.After(3 * time.Second)
					about = cp.Manager.Explain(objs[0])
				}
				require.GreaterOrEqual(t, len(about), len(c.want), "%s", about)
				for i, want := range c.want {
					require.Contains(t, about[i].String(), want)
				}
			})
		})
	}
}
