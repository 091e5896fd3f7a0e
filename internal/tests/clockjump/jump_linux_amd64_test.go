package clockjump

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

const (
	year       = 365 * 24 * time.Hour
	patience   = 3 * time.Minute // for each step; shorter than every jump
	pollPeriod = 250 * time.Millisecond

	// printToken prints the pod's current token every second, or "none" where pods have no mount namespace.
	printToken = "while :; do echo $(cat /var/run/secrets/kubernetes.io/serviceaccount/token 2>/dev/null || echo none); sleep 1; done"
)

// in1970 is the error of a clock that has lost its battery.
func in1970() time.Duration {
	return time.Until(time.Unix(3600+offset.Load(), 0))
}

// setClock makes the wall clock wrong by d, plus less than a minute so that the next CronJob run is due soon.
func setClock(t *testing.T, d time.Duration) {
	offset.Store(int64(d / time.Second))
	offset.Add(int64(110-time.Now().Second()) % 60)
	t.Logf("the clock is set to %s", time.Now().UTC().Format(time.RFC3339))
}

func TestShift(t *testing.T) {
	needVDSO(t)
	defer offset.Store(0)
	before := time.Now()
	offset.Store(-int64(year / time.Second))
	after := time.Now()
	require.False(t, after.Before(before), "the monotonic clock is not shifted")
	require.Equal(t, -year, (after.Round(0).Sub(before.Round(0)) - after.Sub(before)).Round(time.Hour))
}

func TestWrongClockAtFirstStart(t *testing.T) {
	for name, wrong := range map[string]time.Duration{"1970": in1970(), "10 hours ahead": 10 * time.Hour} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			setClock(t, wrong)
			c.start()
			c.populate()
			c.check()
			c.stop()
			setClock(t, 0)
			c.start()
			c.check()
		})
	}
}

func TestOneStartWithWrongClock(t *testing.T) {
	c := newCluster(t)
	setClock(t, 0)
	c.start()
	c.populate()
	c.check()
	for _, wrong := range []time.Duration{year, 0, in1970(), 0} {
		c.stop()
		setClock(t, wrong)
		c.start()
		c.check()
	}
}

func TestJumpsWhileRunning(t *testing.T) {
	for name, clocks := range map[string][]time.Duration{
		"from the right time": {0, 10 * time.Hour, -20 * time.Minute, year, in1970(), 0},
		"from 1970":           {in1970(), 0},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			setClock(t, clocks[0])
			c.start()
			c.populate()
			c.check()
			before := c.bystanders()
			for _, wrong := range clocks[1:] {
				setClock(t, wrong)
				c.check()
				require.Equal(t, before, c.bystanders())
			}
		})
	}
}

// eventually repeats a step until it succeeds, each time with the latest kubeconfig and a new connection, as kubectl would.
func (c *cluster) eventually(what string, step func(ctx context.Context, api *https.Client) error) {
	c.t.Helper()
	began := time.Now()
	for range time.Tick(pollPeriod) {
		api, err := https.FromKubeconfig(filepath.Join(c.dir, "kubeconfig"))
		if err == nil {
			ctx, cancel := context.WithTimeout(c.t.Context(), patience/6)
			err = errors.Join(step(ctx, api), api.Close())
			cancel()
		}
		if err == nil {
			c.t.Logf("%s: %s", what, time.Since(began).Round(time.Second))
			return
		}
		if time.Since(began) > patience {
			c.t.Fatalf("%s: %v", what, err)
		}
	}
}

func template(app, script string, restart corev1.RestartPolicy) corev1.PodTemplateSpec {
	return corev1.PodTemplateSpec{
		ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{"app": app}},
		Spec: corev1.PodSpec{
			RestartPolicy: restart, TerminationGracePeriodSeconds: new(int64(1)),
			Containers: []corev1.Container{{Name: "c", Image: "none", Command: []string{"sh", "-c", script}}},
		},
	}
}

func create[T kind.Instance](c *cluster, t kind.Type[T], name string, obj T) {
	obj.SetNamespace("default")
	obj.SetName(name)
	c.eventually("create "+name, func(ctx context.Context, api *https.Client) error {
		if _, err := client.For(api, t).Create(ctx, obj); !apierrors.IsAlreadyExists(err) {
			return err
		}
		return nil
	})
}

// populate creates the workloads: "rolling" is rolled out at each check, "cron" runs every minute, and the others are left alone.
func (c *cluster) populate() {
	for _, name := range []string{"steady", "rolling"} {
		create(c, kind.Deployment, name, &appsv1.Deployment{Spec: appsv1.DeploymentSpec{
			MinReadySeconds: 1, Selector: &metav1.LabelSelector{MatchLabels: map[string]string{"app": name}},
			Template: template(name, printToken, corev1.RestartPolicyAlways),
		}})
	}
	hour := int32(3600)
	create(c, kind.Job, "deadline", &batchv1.Job{Spec: batchv1.JobSpec{
		ActiveDeadlineSeconds: new(int64(hour)), Template: template("deadline", "exec sleep 3600", corev1.RestartPolicyNever),
	}})
	create(c, kind.Job, "ttl", &batchv1.Job{Spec: batchv1.JobSpec{TTLSecondsAfterFinished: &hour, Template: template("ttl", "true", corev1.RestartPolicyNever)}})
	create(c, kind.CronJob, "cron", &batchv1.CronJob{Spec: batchv1.CronJobSpec{
		Schedule: "* * * * *", JobTemplate: batchv1.JobTemplateSpec{Spec: batchv1.JobSpec{Template: template("cron", "true", corev1.RestartPolicyNever)}},
	}})
}

// check requires that the cluster works by the current clock.
func (c *cluster) check() {
	c.t.Helper()
	c.rollout++
	began := time.Now().Truncate(time.Second)
	mark := map[string]string{"rollout": fmt.Sprint(c.rollout)}
	c.eventually("write with the kubeconfig", func(ctx context.Context, api *https.Client) error {
		_, errRoll := client.For(api, kind.Deployment).Mutate(ctx, "default", "rolling", func(d *appsv1.Deployment) error {
			d.Spec.Template.Annotations = mark
			return nil
		})
		_, errCron := client.For(api, kind.CronJob).Mutate(ctx, "default", "cron", func(j *batchv1.CronJob) error {
			j.Annotations = mark // saves up to a minute until the controller's timer fires
			return nil
		})
		errs := []error{errRoll, errCron}
		for _, name := range []string{"deadline", "ttl"} {
			_, err := client.For(api, kind.Job).Mutate(ctx, "default", name, func(j *batchv1.Job) error {
				j.Annotations = mark // makes the controller check the clock
				return nil
			})
			errs = append(errs, client.IgnoreNotFound(err)) // a TTL expires in what looks like downtime
		}
		return errors.Join(errs...)
	})
	c.eventually("roll out", func(ctx context.Context, api *https.Client) error {
		page, err := client.For(api, kind.Deployment).List(ctx)
		if err != nil {
			return err
		}
		for _, d := range page.Items {
			s := d.Status
			rolledOut := s.ObservedGeneration == d.Generation && s.Replicas == 1 && s.UpdatedReplicas == 1 && s.AvailableReplicas == 1
			if !rolledOut {
				return fmt.Errorf("%s has status %+v", d.Name, s)
			}
		}
		return nil
	})
	c.eventually("read a pod's token from its log and use it", c.useToken)
	c.eventually("run the CronJob", func(ctx context.Context, api *https.Client) error {
		j, err := client.For(api, kind.CronJob).Get(ctx, "default", "cron")
		if err != nil {
			return err
		}
		if at := j.Status.LastSuccessfulTime; at == nil || at.Time.Before(began) || at.After(time.Now()) {
			return fmt.Errorf("the status is %+v", j.Status)
		}
		return nil
	})
}

func (c *cluster) useToken(ctx context.Context, api *https.Client) error {
	pods, err := client.For(api, kind.Pod).List(ctx, client.Labels(labels.SelectorFromSet(labels.Set{"app": "steady"})))
	if err != nil || len(pods.Items) != 1 {
		return errors.Join(errors.New("want one pod"), err)
	}
	logs, err := api.Logs(ctx, "default", pods.Items[0].Name, corev1.PodLogOptions{TailLines: new(int64(1))})
	if err != nil {
		return err
	}
	line, err := io.ReadAll(logs)
	if err := errors.Join(err, logs.Close()); err != nil {
		return err
	}
	token := strings.TrimSpace(string(line))
	switch token {
	case "":
		return errors.New("the log is empty")
	case "none":
		c.t.Log("token not checked: pods have no mount namespace on this machine")
		return nil
	}
	admin, err := https.LoadKubeconfig(filepath.Join(c.dir, "kubeconfig"))
	if err != nil {
		return err
	}
	asPod, err := https.New(https.Config{Server: admin.Server, CAData: admin.CAData, Token: token})
	if err != nil {
		return err
	}
	_, err = client.For(asPod, kind.Secret).List(ctx)
	if apierrors.IsForbidden(err) && strings.Contains(err.Error(), "system:serviceaccount:default:default") { // authenticated
		return asPod.Close()
	}
	return errors.Join(errors.New("want the service account to be forbidden to list Secrets"), err, asPod.Close())
}

// bystanders describes the pods that no jump may disturb: a Deployment's, a Job's with a deadline, and a finished Job's with a TTL.
func (c *cluster) bystanders() map[string]string {
	out := map[string]string{}
	c.eventually("list the undisturbed pods", func(ctx context.Context, api *https.Client) error {
		pods, err := client.For(api, kind.Pod).List(ctx)
		if err != nil {
			return err
		}
		clear(out)
		for _, p := range pods.Items {
			app := p.Labels["app"]
			if app == "rolling" || app == "cron" {
				continue
			}
			if _, ready := controller.PodReady(p); p.Status.Phase != corev1.PodSucceeded && (app == "ttl" || !ready) {
				return fmt.Errorf("pod %s is %s", p.Name, p.Status.Phase)
			}
			out[p.Name] = fmt.Sprintf("%s, %d restarts, deleted at %v", p.Status.Phase, p.Status.ContainerStatuses[0].RestartCount, p.DeletionTimestamp)
		}
		if len(out) != 3 {
			return fmt.Errorf("want three pods, have %v", out)
		}
		return nil
	})
	return out
}
