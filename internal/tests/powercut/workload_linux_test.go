package powercut_test

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/yaml"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

const (
	namespace = metav1.NamespaceDefault
	maxApps   = 4
	counters  = 20
)

// workload is the load on a cluster, and the record of what the cluster has acknowledged. A request counts as acknowledged only if its
// response arrived before its context was canceled, which precedes the cut. Each step has its own fields.
type workload struct {
	dir string // outside the machine

	written  int            // the last value tried
	counters map[string]int // the last value acknowledged, by ConfigMap

	apps    []*app // oldest first
	appsRun int

	jobs    []job
	jobsRun int

	started map[types.UID]int // the first boot in which the API showed that a Job's pod had started
}

type job struct {
	name string
	boot int
}

func newWorkload(dir string) *workload {
	return &workload{dir: dir, counters: map[string]int{}, started: map[types.UID]int{}}
}

// step does a piece of work and returns the pause before the next.
type step func(context.Context) (time.Duration, error)

func (w *workload) steps(api *https.Client, boot int) []step {
	return []step{
		func(ctx context.Context) (time.Duration, error) { return 5 * time.Millisecond, w.count(ctx, api) },
		func(ctx context.Context) (time.Duration, error) { return 50 * time.Millisecond, w.churn(ctx, api) },
		func(ctx context.Context) (time.Duration, error) {
			return 700 * time.Millisecond, w.runJob(ctx, api, boot)
		},
		func(ctx context.Context) (time.Duration, error) {
			return 100 * time.Millisecond, w.noteStarted(ctx, api, boot)
		},
	}
}

// acknowledged is the outcome of a request as seen from before the cut.
func acknowledged(ctx context.Context, err error) error { return cmp.Or(err, ctx.Err()) }

func (w *workload) count(ctx context.Context, api *https.Client) error {
	w.written++
	counter := &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: fmt.Sprint("counter-", w.written%counters)},
		Data:       map[string]string{"value": strconv.Itoa(w.written)},
	}
	_, err := client.For(api, kind.ConfigMap).Update(ctx, counter)
	if apierrors.IsNotFound(err) {
		_, err = client.For(api, kind.ConfigMap).Create(ctx, counter)
	}
	if err = acknowledged(ctx, err); err == nil {
		w.counters[counter.Name] = w.written
	}
	return err
}

// churn writes to the claims of running apps, and replaces an app once the newest one runs. The oldest app stays, so that one
// pod lives through every cut.
func (w *workload) churn(ctx context.Context, api *https.Client) error {
	live := slices.DeleteFunc(slices.Clone(w.apps), func(a *app) bool { return a.deleting })
	for _, a := range live {
		if a.write(ctx, api) != nil {
			return nil // it is still starting
		}
	}
	if len(live) >= maxApps {
		if err := live[1].delete(ctx, api); err != nil {
			return err
		}
	}
	return w.newApp().create(ctx, api)
}

// runJob creates a Job whose pod reports each run to a file outside the machine.
func (w *workload) runJob(ctx context.Context, api *https.Client, boot int) error {
	w.jobsRun++
	name := fmt.Sprint("job-", w.jobsRun)
	err := newObject(kind.Job, &batchv1.Job{}, name, fmt.Sprintf(`
spec:
  backoffLimit: 100
  template:
    spec:
      restartPolicy: Never
      containers:
      - name: main
        image: shell
        command: [sh, -c, 'echo $POD_UID $(cat %[1]s/boot) >> %[1]s/runs; sleep 0.5']
        env: [{name: POD_UID, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}]`, w.dir)).create(ctx, api)
	if err == nil {
		w.jobs = append(w.jobs, job{name, boot})
	}
	return err
}

func (w *workload) noteStarted(ctx context.Context, api *https.Client, boot int) error {
	pods, err := client.For(api, kind.Pod).List(ctx)
	if err := acknowledged(ctx, err); err != nil {
		return err
	}
	for _, p := range pods.Items {
		if p.Spec.RestartPolicy == corev1.RestartPolicyNever && p.Status.Phase != corev1.PodPending && w.started[p.UID] == 0 {
			w.started[p.UID] = boot
		}
	}
	return nil
}

// app is a pod with its own ConfigMap, Secret and claim.
type app struct {
	name    string
	objects []object

	created  int // how many of the objects were acknowledged as created
	deleting bool
	deleted  int // how many were acknowledged as deleted
	synced   int // how many files were written to the claim and synced

	minRestarts int32 // one more than the restart count at the last check
}

func (w *workload) newApp() *app {
	w.appsRun++
	name := fmt.Sprint("app-", w.appsRun)
	a := &app{name: name, objects: []object{
		newObject(kind.ConfigMap, &corev1.ConfigMap{}, name, "data: {value: config-"+name+"}"),
		newObject(kind.Secret, &corev1.Secret{}, name, "stringData: {value: secret-"+name+"}"),
		newObject(kind.PersistentVolumeClaim, &corev1.PersistentVolumeClaim{}, name, "spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}"),
		newObject(kind.Pod, &corev1.Pod{}, name, fmt.Sprintf(`
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - name: main
    image: shell
    command: [sh, -c, 'cat /app/config/value /app/secret/value > /app/scratch/at-start; exec sleep 100000']
    volumeMounts:
    - {name: config, mountPath: /app/config}
    - {name: secret, mountPath: /app/secret}
    - {name: scratch, mountPath: /app/scratch}
    - {name: data, mountPath: /app/data}
  volumes:
  - {name: config, configMap: {name: %[1]s}}
  - {name: secret, secret: {secretName: %[1]s}}
  - {name: scratch, emptyDir: {}}
  - {name: data, persistentVolumeClaim: {claimName: %[1]s}}`, name)),
	}}
	w.apps = append(w.apps, a)
	return a
}

// create creates the objects that have not been acknowledged yet.
func (a *app) create(ctx context.Context, api *https.Client) error {
	for ; a.created < len(a.objects); a.created++ {
		if err := a.objects[a.created].create(ctx, api); err != nil {
			return err
		}
	}
	return nil
}

// delete deletes the objects whose deletion has not been acknowledged yet.
func (a *app) delete(ctx context.Context, api *https.Client) error {
	for a.deleting = true; a.deleted < len(a.objects); a.deleted++ {
		if err := a.objects[a.deleted].delete(ctx, api); err != nil {
			return err
		}
	}
	return nil
}

// write adds a file to the claim the way a database would: it syncs the file and its directory, and nothing else.
func (a *app) write(ctx context.Context, api *https.Client) error {
	_, err := a.shell(ctx, api, fmt.Sprintf("cd /app/data && echo %s-%[2]d > %[2]d && sync %[2]d .", a.name, a.synced+1))
	if err == nil {
		a.synced++
	}
	return err
}

func (a *app) shell(ctx context.Context, api *https.Client, script string) (string, error) {
	var stdout, stderr bytes.Buffer
	options := corev1.PodExecOptions{Container: "main", Command: []string{"sh", "-c", script}, Stdout: true, Stderr: true}
	if err := acknowledged(ctx, api.Exec(ctx, namespace, a.name, options, client.Streams{Stdout: &stdout, Stderr: &stderr})); err != nil {
		return "", fmt.Errorf("%w: %s", err, strings.TrimSpace(stderr.String()))
	}
	return stdout.String(), nil
}

// object is an API object of any kind. create and delete can be repeated.
type object struct {
	name           string
	create, delete func(context.Context, *https.Client) error
	get            func(context.Context, *https.Client) (kind.Instance, error)
}

func newObject[T kind.Instance](k kind.Type[T], value T, name, manifest string) object {
	if err := yaml.UnmarshalStrict([]byte(manifest), value); err != nil {
		panic(err) // the manifests are constants
	}
	value.SetNamespace(namespace)
	value.SetName(name)
	return object{
		name: fmt.Sprintf("%T %s", value, name),
		create: func(ctx context.Context, api *https.Client) error {
			_, err := client.For(api, k).Create(ctx, value)
			if apierrors.IsAlreadyExists(err) {
				err = nil
			}
			return acknowledged(ctx, err)
		},
		delete: func(ctx context.Context, api *https.Client) error {
			return acknowledged(ctx, client.IgnoreNotFound(client.For(api, k).Delete(ctx, namespace, name)))
		},
		get: func(ctx context.Context, api *https.Client) (kind.Instance, error) {
			return client.For(api, k).Get(ctx, namespace, name)
		},
	}
}
