package kubelet

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"slices"
	"strconv"
	"time"

	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/internal/host/hostnet"
	"github.com/keelson-dev/keelson/internal/node/podstate"
	"github.com/keelson-dev/keelson/internal/telemetry/profiling"
	"github.com/keelson-dev/keelson/kubelet/logs"
	"github.com/keelson-dev/keelson/kubelet/streaming"
	kruntime "github.com/keelson-dev/keelson/runtime"
)

// newHandler routes what the API server asks of a node; the paths and parameters are those of every kubelet.
func newHandler(k *Kubelet) http.Handler {
	mux := http.NewServeMux()
	guarded := func(pattern string, h http.HandlerFunc) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			if err := k.authorize(r); err != nil {
				http.Error(w, err.Error(), http.StatusForbidden)
				return
			}
			h(w, r)
		})
	}
	mux.HandleFunc("GET /healthz", k.serveHealth)
	mux.HandleFunc("GET /healthz/{check}", k.serveHealth)
	guarded("GET /pods", k.servePods)
	guarded("GET /pods/{$}", k.servePods)
	guarded("GET /runningpods/{$}", k.serveRunningPods)
	guarded("GET /configz", k.serveConfig)
	guarded("GET /logs/", k.serveNodeLogs)
	guarded("GET /debug/pprof/{profile...}", func(w http.ResponseWriter, r *http.Request) { profiling.Serve(w, r, r.PathValue("profile")) })
	guarded("GET /stats/summary", k.serveStats)
	guarded("GET /metrics", k.serveMetrics)
	guarded("GET /metrics/resource", k.serveResourceMetrics)
	guarded("GET /metrics/cadvisor", k.serveContainerMetrics)
	guarded("GET /metrics/probes", k.serveProbeMetrics)
	guarded("GET /metrics/slis", k.serveSLIs)
	guarded("DELETE /localVolumes/{volume}", k.serveRemoval) // ours: no other kubelet has such volumes
	guarded("GET /containerLogs/{namespace}/{pod}/{container}", k.serveLogs)
	// Any method: a client that falls back from WebSocket to SPDY, which is a POST, shows the answer to that.
	guarded("/exec/{namespace}/{pod}/{container}", k.serveExec)
	guarded("/exec/{namespace}/{pod}/{uid}/{container}", k.serveExec)
	guarded("/attach/{namespace}/{pod}/{container}", k.serveAttach)
	guarded("/attach/{namespace}/{pod}/{uid}/{container}", k.serveAttach)
	guarded("/portForward/{namespace}/{pod}", k.servePorts)
	guarded("/portForward/{namespace}/{pod}/{uid}", k.servePorts)
	return mux
}

// AllowAll is a Config.Authorize that lets every client run commands in the node's pods and read their logs.
func AllowAll(*http.Request) error { return nil }

func (k *Kubelet) authorize(r *http.Request) error {
	switch {
	case k.config.Authorize != nil:
		return k.config.Authorize(r)
	case hostnet.FromSocket(r):
		return errors.New("the kubelet serves no socket without Config.Authorize: set it, to kubelet.AllowAll to let everyone in")
	}
	return nil
}

// found is a container that a request names.
type found struct {
	worker    *worker
	pod       *corev1.Pod
	container podstate.Container
}

// find looks up the container of a request; previous asks for the instance before the newest.
func (k *Kubelet) find(r *http.Request, previous bool) (found, error) {
	name := types.NamespacedName{Namespace: r.PathValue("namespace"), Name: r.PathValue("pod")}
	k.mu.Lock()
	w := k.workers[k.byName[name]]
	k.mu.Unlock()
	if w == nil {
		return found{}, fmt.Errorf("pod %s is not on node %s", name, k.config.NodeName)
	}
	pod, seen, st := w.snapshot()
	want := r.PathValue("container")
	if podstate.ContainerNamed(pod, want) == nil {
		return found{}, fmt.Errorf("pod %s has no container %q", name, want)
	}
	o := podstate.Observed{Containers: seen.containers}
	c := o.Latest(want)
	if c != nil && previous {
		if c = o.Before(c); c == nil {
			return found{}, unavailable(fmt.Sprintf("previous terminated container %q in pod %s not found", want, name))
		}
	}
	if c == nil {
		why := "ContainerCreating"
		if st != nil {
			if cs := podstate.StatusOf(st, want); cs != nil && cs.State.Waiting != nil {
				why = cs.State.Waiting.Reason
			}
		}
		return found{}, unavailable(fmt.Sprintf("container %q in pod %s is waiting to start: %s", want, name, why))
	}
	return found{w, pod, *c}, nil
}

// unavailable says what a container that the pod has can't give now. Kubelets answer it with 400.
type unavailable string

func (u unavailable) Error() string { return string(u) }

// notFound answers a request whose container can't be had.
func notFound(w http.ResponseWriter, err error) {
	code := http.StatusNotFound
	if errors.As(err, new(unavailable)) {
		code = http.StatusBadRequest
	}
	http.Error(w, err.Error(), code)
}

func logOptions(r *http.Request, now time.Time) (o logs.Options, previous bool, err error) {
	q := r.URL.Query()
	number := func(name string) *int64 {
		v := q.Get(name)
		if v == "" || err != nil {
			return nil
		}
		n, e := strconv.ParseInt(v, 10, 64)
		if e != nil || n < 0 {
			err = fmt.Errorf("%s=%q: want a number of 0 or more", name, v)
		}
		return &n
	}
	flag := func(name string) bool {
		v := q.Get(name)
		if v == "" || err != nil {
			return false
		}
		b, e := strconv.ParseBool(v)
		if e != nil {
			err = fmt.Errorf("%s=%q: want true or false", name, v)
		}
		return b
	}
	o.Follow, o.Timestamps, previous = flag("follow"), flag("timestamps"), flag("previous")
	o.Tail, o.Limit = number("tailLines"), number("limitBytes")
	if s := number("sinceSeconds"); s != nil {
		o.Since = now.Add(-time.Duration(*s) * time.Second)
	}
	if v := q.Get("sinceTime"); v != "" && err == nil {
		if o.Since, err = time.Parse(time.RFC3339, v); err != nil {
			err = fmt.Errorf("sinceTime=%q: want a time such as 2026-01-02T15:04:05Z", v)
		}
	}
	switch v := q.Get("stream"); v {
	case "", "All":
	case "Stdout":
		o.Stream = "stdout"
	case "Stderr":
		o.Stream = "stderr"
	default:
		err = fmt.Errorf("stream=%q: want All, Stdout or Stderr", v)
	}
	return o, previous, err
}

func (k *Kubelet) serveLogs(w http.ResponseWriter, r *http.Request) {
	o, previous, err := logOptions(r, time.Now())
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	f, err := k.find(r, previous)
	if err != nil {
		notFound(w, err)
		return
	}
	id := f.container.ID
	o.Ended = func() bool {
		_, seen, _ := f.worker.snapshot()
		i := slices.IndexFunc(seen.containers, func(c podstate.Container) bool { return c.ID == id })
		return i < 0 || seen.containers[i].State == podstate.StateExited || !k.active()
	}
	if streaming.IsWebSocket(r) {
		streaming.ServeOutput(w, r, func(ctx context.Context, out io.Writer) error {
			return logs.Copy(ctx, out, k.opener(f.pod, &f.container), o)
		})
		return
	}
	out := &flushed{w: w}
	open := k.opener(f.pod, &f.container)
	err = logs.Copy(r.Context(), out, func() (logs.File, error) {
		file, err := open()
		if err == nil && o.Follow && !out.begun {
			_, _ = out.Write(nil) // sends the header: the first line may be long in coming
		}
		return file, err
	}, o)
	switch {
	case err == nil:
		out.begin()
	case !out.begun && errors.Is(err, fs.ErrNotExist):
		http.Error(w, "the container has no log yet", http.StatusNotFound)
	case !out.begun && r.Context().Err() == nil:
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
}

func (k *Kubelet) active() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.running
}

// flushed sends what is written at once.
type flushed struct {
	w     http.ResponseWriter
	begun bool
}

func (f *flushed) begin() {
	if !f.begun {
		f.begun = true
		f.w.Header().Set("Content-Type", "text/plain")
		f.w.WriteHeader(http.StatusOK)
	}
}

func (f *flushed) Write(p []byte) (int, error) {
	f.begin()
	n, err := f.w.Write(p)
	if err == nil {
		_ = http.NewResponseController(f.w).Flush()
	}
	return n, err
}

func (k *Kubelet) serveExec(w http.ResponseWriter, r *http.Request) {
	command := r.URL.Query()["command"]
	if len(command) == 0 {
		http.Error(w, "command is required, once per argument", http.StatusBadRequest)
		return
	}
	k.serveStreams(w, r, func(ctx context.Context, id string, s kruntime.Streams) error {
		if streamer, ok := k.runtime.(kruntime.Streamer); ok {
			return streamer.StreamExec(ctx, id, command, s)
		}
		// Without streams of its own the runtime runs the command to its end, without input.
		stdout, stderr, err := k.runtime.ExecSync(ctx, id, command, 0)
		if s.Stdout != nil {
			_, _ = s.Stdout.Write(stdout)
		}
		if s.Stderr != nil {
			_, _ = s.Stderr.Write(stderr)
		}
		return err
	})
}

func (k *Kubelet) serveAttach(w http.ResponseWriter, r *http.Request) {
	streamer, ok := k.runtime.(kruntime.Streamer)
	if !ok {
		http.Error(w, "the container runtime of this node carries no streams: attach is not available", http.StatusNotImplemented)
		return
	}
	k.serveStreams(w, r, streamer.StreamAttach)
}

func (k *Kubelet) serveStreams(w http.ResponseWriter, r *http.Request, run func(ctx context.Context, id string, s kruntime.Streams) error) {
	o, err := streaming.ParseOptions(r)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	f, err := k.find(r, false)
	if err != nil {
		notFound(w, err)
		return
	}
	if f.container.State != podstate.StateRunning {
		http.Error(w, fmt.Sprintf("container %q is not running", f.container.Name), http.StatusConflict)
		return
	}
	if r.Method != http.MethodGet && !streaming.IsSPDY(r) {
		http.Error(w, "streams are carried over WebSocket, or over SPDY/3.1 with an Upgrade header", http.StatusBadRequest)
		return
	}
	streaming.Serve(w, r, o, func(ctx context.Context, s kruntime.Streams) error { return plain(run(ctx, f.container.ID, s)) })
}

// servePorts forwards connections to ports of a pod. Which ports is said by each connection.
func (k *Kubelet) servePorts(w http.ResponseWriter, r *http.Request) {
	streamer, ok := k.runtime.(kruntime.Streamer)
	if !ok {
		http.Error(w, "the container runtime of this node carries no streams: port-forward is not available", http.StatusNotImplemented)
		return
	}
	name := types.NamespacedName{Namespace: r.PathValue("namespace"), Name: r.PathValue("pod")}
	k.mu.Lock()
	worker := k.workers[k.byName[name]]
	k.mu.Unlock()
	if worker == nil {
		http.Error(w, fmt.Sprintf("pod %s is not on node %s", name, k.config.NodeName), http.StatusNotFound)
		return
	}
	_, seen, _ := worker.snapshot()
	o := podstate.Observed{Sandboxes: seen.sandboxes}
	sb := o.Current()
	if sb == nil {
		http.Error(w, fmt.Sprintf("pod %s is not running", name), http.StatusConflict)
		return
	}
	id := sb.ID
	streaming.ServePorts(w, r, func(ctx context.Context, port int32, stream io.ReadWriteCloser) error {
		return plain(streamer.StreamPortForward(ctx, id, port, stream))
	})
}

// plain is a runtime's error as users see it, to whom its code says nothing.
func plain(err error) error {
	if s, ok := status.FromError(err); ok && err != nil {
		return errors.New(s.Message())
	}
	return err
}

func (k *Kubelet) servePods(w http.ResponseWriter, _ *http.Request) {
	list := corev1.PodList{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "PodList"}, Items: []corev1.Pod{}}
	for _, worker := range k.all() {
		pod, _, st := worker.snapshot()
		p := *pod.DeepCopy()
		if st != nil {
			podstate.MergeStatus(&p.Status, st)
		}
		list.Items = append(list.Items, p)
	}
	slices.SortFunc(list.Items, func(a, b corev1.Pod) int {
		if a.Namespace+"/"+a.Name < b.Namespace+"/"+b.Name {
			return -1
		}
		return 1
	})
	writeJSON(w, list)
}

// machineUse is what the whole machine uses.
type machineUse struct {
	started time.Time
	cpu     uint64 // nanoseconds of all processors together, since then
	memory  uint64 // bytes that are not available to a new program

	available uint64 // bytes that are
	used, rss uint64 // bytes that are not free, with caches; and anonymous ones
}

func writeJSON(w http.ResponseWriter, v any) {
	data, err := json.Marshal(v)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(data)
}
