package powercut_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// verify checks that the cluster has lost nothing and works. Only the last check waits for what is slow by design.
func (c *cluster) verify(last bool) {
	c.verifyWrites()
	c.verifyNodes()
	c.verifyProxy()
	c.verifyQuota()
	c.load.newApp()
	c.verifyApps()
	c.verifyJobs(last)
	if last {
		c.verifyCleanup()
	}
}

// verifyWrites checks, without a second try, that every acknowledged write is there.
func (c *cluster) verifyWrites() {
	ctx := c.t.Context()
	for name, acknowledged := range c.load.counters {
		counter, err := client.For(c.api, kind.ConfigMap).Get(ctx, namespace, name)
		require.NoError(c.t, err)
		value, err := strconv.Atoi(counter.Data["value"])
		require.NoError(c.t, err)
		require.GreaterOrEqual(c.t, value, acknowledged, "%s lost a write", name)
	}
	for _, a := range c.load.apps {
		for i, o := range a.objects {
			stored, err := o.get(ctx, c.api)
			if i < a.deleted {
				deleted := apierrors.IsNotFound(err) || (err == nil && stored.GetDeletionTimestamp() != nil)
				require.True(c.t, deleted, "%s lost its deletion: %v", o.name, err)
			} else if i < a.created && !a.deleting {
				require.NoError(c.t, err, o.name)
			}
		}
	}
}

// verifyNodes checks every node, since pods would quietly avoid one that did not come back.
func (c *cluster) verifyNodes() {
	for _, name := range []string{"node-1", "node-2"} {
		c.eventually(name+" renews its lease", func(ctx context.Context) error {
			lease, err := client.For(c.api, kind.Lease).Get(ctx, corev1.NamespaceNodeLease, name)
			if err == nil && lease.Spec.RenewTime.Time.Before(c.booted) {
				err = fmt.Errorf("it was last renewed at %v", lease.Spec.RenewTime)
			}
			return err
		})
	}
}

// verifyProxy reaches the API through its Service.
func (c *cluster) verifyProxy() {
	config, err := https.ParseKubeconfig(c.kubeconfig)
	require.NoError(c.t, err)
	config.Dial, config.ServerName = c.dialer(), "kubernetes.default.svc"
	c.eventually("the kubernetes Service works", func(ctx context.Context) error {
		service, err := client.For(c.api, kind.Service).Get(ctx, namespace, "kubernetes")
		if err != nil {
			return err
		}
		config.Server = fmt.Sprintf("https://%s:%d", service.Spec.ClusterIP, service.Spec.Ports[0].Port)
		proxied, err := https.New(config)
		if err != nil {
			return err
		}
		_, err = client.For(proxied, kind.Namespace).Get(ctx, "", namespace)
		return errors.Join(err, proxied.Close())
	})
}

// verifyQuota keeps a full quota in place, which the next start has to get past.
func (c *cluster) verifyQuota() {
	quota := newObject(kind.ResourceQuota, &corev1.ResourceQuota{}, "quota", "spec: {hard: {services: 1, pods: 500}}")
	c.eventually("the quota is enforced", func(ctx context.Context) error {
		if err := quota.create(ctx, c.api); err != nil {
			return err
		}
		service := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: "second"}, Spec: corev1.ServiceSpec{Ports: []corev1.ServicePort{{Port: 8080}}}}
		if _, err := client.For(c.api, kind.Service).Create(ctx, service, client.DryRun()); !strings.Contains(fmt.Sprint(err), "exceeded quota") {
			return errors.Join(errors.New("a second Service was not refused for the quota"), err)
		}
		return nil
	})
}

// verifyApps finishes what the cut interrupted, and checks that each remaining pod runs with the right files.
func (c *cluster) verifyApps() {
	for _, a := range c.load.apps {
		finish := a.create
		if a.deleting {
			finish = a.delete
		}
		c.eventually("the API accepts the requests for "+a.name, func(ctx context.Context) error { return finish(ctx, c.api) })
	}
	for _, a := range c.load.apps {
		if a.deleting {
			continue
		}
		c.eventually(a.name+" is ready", func(ctx context.Context) error {
			pod, err := client.For(c.api, kind.Pod).Get(ctx, namespace, a.name)
			if err == nil && !slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool {
				return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue
			}) {
				err = fmt.Errorf("its conditions are %v", pod.Status.Conditions)
			}
			if err == nil && pod.Status.ContainerStatuses[0].RestartCount < a.minRestarts {
				err = fmt.Errorf("its restart count is %d, want at least %d", pod.Status.ContainerStatuses[0].RestartCount, a.minRestarts)
			}
			if err == nil { // the status may be from before the cut
				_, err = a.shell(ctx, c.api, "for p in /proc/[0-9]*; do grep -qx sleep $p/comm && exit 0; done; exit 1")
			}
			if err == nil {
				a.minRestarts = pod.Status.ContainerStatuses[0].RestartCount + 1
			}
			return err
		})
		mounted := "config-" + a.name + "secret-" + a.name
		want := mounted + mounted + namespace
		script := "cd /var/run/secrets/kubernetes.io/serviceaccount && grep -q ^ey token && grep -q BEGIN ca.crt && " +
			"cat /app/scratch/at-start /app/config/value /app/secret/value namespace"
		for n := 1; n <= a.synced; n++ {
			want += fmt.Sprintf("%s-%d\n", a.name, n)
			script += fmt.Sprint(" /app/data/", n)
		}
		got, err := a.shell(c.t.Context(), c.api, script)
		require.NoError(c.t, err, "the files of %s", a.name)
		require.Equal(c.t, want, got, "the files of %s", a.name)
	}
}

// verifyJobs checks that Jobs complete, and that no pod that was known to have started ran again. A Job whose pod the cut
// killed is in backoff, so it has until the next check.
func (c *cluster) verifyJobs(all bool) {
	for _, j := range c.load.jobs {
		_, err := client.For(c.api, kind.Job).Get(c.t.Context(), namespace, j.name)
		require.NoError(c.t, err)
	}
	for _, j := range c.load.jobs {
		if !all && j.boot == c.load.jobs[len(c.load.jobs)-1].boot {
			continue
		}
		c.eventually(j.name+" is complete", func(ctx context.Context) error {
			job, err := client.For(c.api, kind.Job).Get(ctx, namespace, j.name)
			if err == nil && (job.Status.CompletionTime == nil || job.Status.Succeeded != 1) {
				err = fmt.Errorf("its status is %v", &job.Status)
			}
			return err
		})
	}
	runs, err := os.ReadFile(c.path("runs"))
	if !errors.Is(err, fs.ErrNotExist) {
		require.NoError(c.t, err)
	}
	for line := range strings.Lines(string(runs)) {
		var uid types.UID
		var boot int
		_, err := fmt.Sscan(line, &uid, &boot)
		require.NoError(c.t, err, line)
		if started := c.load.started[uid]; started != 0 {
			require.LessOrEqual(c.t, boot, started, "pod %s has restartPolicy Never and ran again in a later boot", uid)
		}
	}
}

// verifyCleanup deletes the workload and checks that nothing of it stays in the API or on the disk.
func (c *cluster) verifyCleanup() {
	for _, a := range c.load.apps {
		require.NoError(c.t, a.delete(c.t.Context(), c.api))
	}
	require.NoError(c.t, client.For(c.api, kind.Job).DeleteAll(c.t.Context(), client.InNamespace(namespace), client.Propagation(metav1.DeletePropagationBackground)))
	c.eventually("all pods and volumes are gone", func(ctx context.Context) error {
		pods, podsErr := client.For(c.api, kind.Pod).List(ctx)
		volumes, volumesErr := client.For(c.api, kind.PersistentVolume).List(ctx)
		if len(pods.Items)+len(volumes.Items) > 0 {
			return fmt.Errorf("%d pods and these volumes remain: %v", len(pods.Items), volumes.Items)
		}
		return errors.Join(podsErr, volumesErr)
	})
	c.eventually("their directories are gone", func(context.Context) error {
		for _, name := range []string{"pods", "logs", "localvolumes"} {
			dirs, err := filepath.Glob(c.onDisk("data/nodes/*/*/" + name))
			require.NoError(c.t, err)
			require.NotEmpty(c.t, dirs, "no node has a directory %s", name)
			for _, dir := range dirs {
				if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
					return errors.Join(fmt.Errorf("%s has %v", dir, left), err)
				}
			}
		}
		return nil
	})
}
