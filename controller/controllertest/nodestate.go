package controllertest

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/usage/metrics"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

// reconcileNode reports that a node is alive.
func (n *Nodes) reconcileNode(ctx context.Context, key controller.Key) (controller.Result, error) {
	node, ok := n.nodes.Get("", key.Name)
	if !ok || n.isDown(key.Name) {
		return controller.Result{}, nil
	}
	if !controller.NodeReady(node) {
		if _, err := client.For(n.client, kind.Node).MutateStatus(ctx, "", key.Name, func(now *corev1.Node) error {
			beReady(now, metav1.Now())
			return nil
		}); err != nil {
			return controller.Result{}, client.IgnoreNotFound(err)
		}
	}
	if n.agent.NoLeases {
		return controller.Result{}, nil
	}
	leases := client.For(n.client, kind.Lease)
	renew := func(l *coordinationv1.Lease) error {
		l.Spec.HolderIdentity, l.Spec.LeaseDurationSeconds, l.Spec.RenewTime = &key.Name, new(int32(4*n.agent.Heartbeat/time.Second)), new(metav1.NowMicro())
		return nil
	}
	_, err := leases.Mutate(ctx, corev1.NamespaceNodeLease, key.Name, renew)
	if apierrors.IsNotFound(err) {
		l := &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Namespace: corev1.NamespaceNodeLease, Name: key.Name}}
		_ = renew(l)
		_, err = leases.Create(ctx, l)
	}
	return controller.Result{RequeueAfter: n.agent.Heartbeat}, err
}

// beReady sets the conditions of a healthy node. If the node has no allocatable resources, they default to its capacity.
func beReady(n *corev1.Node, now metav1.Time) {
	if n.Status.Allocatable == nil {
		n.Status.Allocatable = n.Status.Capacity
	}
	for _, c := range []corev1.NodeCondition{
		{Type: corev1.NodeMemoryPressure, Status: corev1.ConditionFalse, Reason: "KubeletHasSufficientMemory"},
		{Type: corev1.NodeDiskPressure, Status: corev1.ConditionFalse, Reason: "KubeletHasNoDiskPressure"},
		{Type: corev1.NodePIDPressure, Status: corev1.ConditionFalse, Reason: "KubeletHasSufficientPID"},
		{Type: corev1.NodeReady, Status: corev1.ConditionTrue, Reason: "KubeletReady"},
	} {
		c.LastHeartbeatTime, c.LastTransitionTime = now, now
		i := slices.IndexFunc(n.Status.Conditions, func(old corev1.NodeCondition) bool { return old.Type == c.Type })
		if i < 0 {
			n.Status.Conditions = append(n.Status.Conditions, c)
			continue
		}
		if n.Status.Conditions[i].Status == c.Status {
			c.LastTransitionTime = n.Status.Conditions[i].LastTransitionTime
		}
		n.Status.Conditions[i] = c
	}
}

// Logs returns a container's log, like the method of client.Streamer. Only the Container, Previous and TailLines
// options are supported.
func (n *Nodes) Logs(_ context.Context, namespace, pod string, opts corev1.PodLogOptions) (io.ReadCloser, error) {
	p, ok := n.pods.Get(namespace, pod)
	if !ok {
		return nil, apierrors.NewNotFound(kind.Pod.Kind().GroupResource(), pod)
	}
	name := opts.Container
	if name == "" {
		name = p.Spec.Containers[0].Name
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	var texts []string
	if pl := n.playing[p.UID]; pl != nil {
		texts = pl.logs[name]
	}
	i := len(texts) - 1
	if opts.Previous {
		i--
	}
	if i < 0 {
		return nil, apierrors.NewBadRequest(fmt.Sprintf("container %q in pod %q has not run, or not often enough", name, pod))
	}
	lines := slices.Collect(strings.Lines(texts[i]))
	if t := opts.TailLines; t != nil {
		lines = lines[max(0, len(lines)-int(max(0, *t))):]
	}
	return io.NopCloser(strings.NewReader(strings.Join(lines, ""))), nil
}

// Dial connects to the simulated kubelet of a node. Use it as keelson.Config.DialNode to make the API server serve the
// pod logs that [Nodes.Logs] returns. Simulated nodes serve nothing else; in particular, they do not run commands.
func (n *Nodes) Dial(_ context.Context, node *corev1.Node) (net.Conn, error) {
	switch {
	case n.pods == nil:
		return nil, errors.New("the simulated nodes have no manager: see controllertest.Nodes.Add")
	case n.isDown(node.Name):
		return nil, fmt.Errorf("node %s is down", node.Name)
	}
	conn, agent := memnet.Pipe()
	go n.answer(agent)
	return conn, nil
}

// answer serves a single request on conn. It returns at the latest when the connection is closed.
func (n *Nodes) answer(conn net.Conn) {
	defer func() { _ = conn.Close() }()
	r, err := http.ReadRequest(bufio.NewReader(conn))
	if err != nil {
		return // the client has disconnected
	}
	resp := &http.Response{StatusCode: http.StatusOK, ProtoMajor: 1, ProtoMinor: 1, Request: r, ContentLength: -1, Close: true}
	if resp.Body, err = n.read(r); err != nil {
		resp.StatusCode, resp.Body = http.StatusNotImplemented, io.NopCloser(strings.NewReader(err.Error()))
		if status := apierrors.APIStatus(nil); errors.As(err, &status) {
			resp.StatusCode = int(status.Status().Code)
		}
	}
	_ = resp.Write(conn) // fails only if the client has disconnected
}

// read serves a request in the kubelet's format: /containerLogs/NAMESPACE/POD/CONTAINER.
func (n *Nodes) read(r *http.Request) (io.ReadCloser, error) {
	part := strings.Split(r.URL.Path, "/")
	if len(part) != 5 || part[1] != "containerLogs" {
		return nil, errors.New("this node is simulated: it serves pod logs, but cannot run commands")
	}
	q := r.URL.Query()
	opts := corev1.PodLogOptions{Container: part[4], Previous: q.Get("previous") == "true"}
	if text := q.Get("tailLines"); text != "" {
		lines, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			return nil, apierrors.NewBadRequest(err.Error())
		}
		opts.TailLines = &lines
	}
	return n.Logs(r.Context(), part[2], part[3], opts)
}

// Metrics returns a client that lists the metrics.k8s.io PodMetrics of running pods, for use as
// podautoscaler.Config.Usage.
func (n *Nodes) Metrics() client.Client { return usage{n} }

type usage struct{ nodes *Nodes }

func (u usage) Do(_ context.Context, req *client.Request) (*client.Response, error) {
	if req.Kind == nil || !req.Kind.Is(metrics.Pods().Kind()) || req.Verb != client.List {
		return nil, apierrors.NewBadRequest("simulated nodes answer lists of PodMetrics, and nothing else")
	}
	selected, err := labels.Parse(req.List.LabelSelector)
	if err != nil {
		return nil, apierrors.NewBadRequest(err.Error())
	}
	out := &client.Response{}
	now := metav1.Now()
	for _, p := range u.nodes.pods.InNamespace(req.Namespace) {
		if p.Status.Phase != corev1.PodRunning || !selected.Matches(labels.Set(p.Labels)) || u.nodes.isDown(p.Spec.NodeName) {
			continue
		}
		m := &metrics.PodMetrics{ObjectMeta: metav1.ObjectMeta{Namespace: p.Namespace, Name: p.Name}, Timestamp: now, Window: metav1.Duration{Duration: 30 * time.Second}}
		for i := range p.Spec.Containers {
			m.Containers = append(m.Containers, metrics.ContainerMetrics{Name: p.Spec.Containers[i].Name, Usage: p.Spec.Containers[i].Resources.Requests})
		}
		if u.nodes.agent.Usage != nil { // the pod's total, which is all attributed to the first container
			used := u.nodes.agent.Usage(p)
			for i := range m.Containers {
				m.Containers[i].Usage = corev1.ResourceList{}
				for name, q := range used {
					if i > 0 {
						q.Set(0)
					}
					m.Containers[i].Usage[name] = q
				}
			}
		}
		out.Items = append(out.Items, m)
	}
	return out, nil
}

func (usage) Watch(context.Context, *client.Request) (client.Watcher, error) {
	return nil, apierrors.NewMethodNotSupported(metrics.Pods().Kind().GroupResource(), "watch")
}
