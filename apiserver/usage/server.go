package usage

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/usage/metrics"
	"github.com/keelson-dev/keelson/apiserver/wire"
)

const (
	readTimeout = 2 * time.Second // of one node's counters
	maxReads    = 32              // at a time
	forgetAfter = time.Hour       // what a node has said that nobody asked about since, or that is gone
)

// Read gets a document of a node agent, such as /stats/summary: nodeproxy.Proxy.Read.
type Read func(ctx context.Context, node *corev1.Node, path string) ([]byte, error)

// Server answers gets and lists out of what node agents say. It is a client.Client for those two, for callers in the process. Make it with [NewServer].
type Server struct {
	client client.Client
	read   Read
	nodes  kind.Type[*metrics.NodeMetrics]
	pods   kind.Type[*metrics.PodMetrics]

	mu    sync.Mutex
	heard map[string]nodeHistory // by node
	swept time.Time              // when nodes were last forgotten
}

// New serves the API over HTTP. c reads nodes and pods.
func New(c client.Client, read Read) (http.Handler, error) {
	s, err := NewServer(c, read)
	if err != nil {
		return nil, err
	}
	return s.Handler()
}

// NewServer makes the API's server, for callers in the process too. c reads nodes and pods.
func NewServer(c client.Client, read Read) (*Server, error) {
	if c == nil || read == nil {
		return nil, errors.New("usage: a client and a way to read from node agents are required")
	}
	return &Server{client: c, read: read, heard: map[string]nodeHistory{}, nodes: metrics.Nodes(), pods: metrics.Pods()}, nil
}

// Handler serves the API over HTTP.
func (s *Server) Handler() (http.Handler, error) {
	set, err := kind.NewSet(s.nodes.Kind(), s.pods.Kind())
	if err != nil {
		return nil, err
	}
	return wire.New(wire.Config{
		Kinds: set, Client: func(authn.User) client.Client { return s }, Authenticator: authn.FrontProxy(nil),
		Authorizer: authz.AllowAll(), // the API server in front has decided
	})
}

// nodeHistory is what a node has said before.
type nodeHistory struct {
	at       time.Time           // when it was last read
	counters map[string]*history // by what is counted
}

// Watch is not served: the kinds do not have the verb.
func (s *Server) Watch(context.Context, *client.Request) (client.Watcher, error) {
	return nil, apierrors.NewMethodNotSupported(s.nodes.Kind().GroupResource(), "watch")
}

// Do answers a get or a list.
func (s *Server) Do(ctx context.Context, req *client.Request) (*client.Response, error) {
	ask := *req
	ask.WantForms, ask.List.ResourceVersion, ask.List.ResourceVersionMatch = false, "", ""
	about := s.ofNodes
	ask.Kind = kind.Node.Kind()
	if req.Kind.Is(s.pods.Kind()) {
		about, ask.Kind = s.ofPods, kind.Pod.Kind()
	}
	resp, err := s.client.Do(ctx, &ask)
	if err != nil {
		if apierrors.IsNotFound(err) {
			err = apierrors.NewNotFound(req.Kind.GroupResource(), req.Name)
		}
		return nil, err
	}
	objects := resp.Items
	if req.Verb == client.Get {
		objects = []kind.Instance{resp.Object}
	}
	found, err := about(ctx, objects)
	switch {
	case err != nil:
		return nil, err
	case req.Verb != client.Get:
		return &client.Response{Items: found, Continue: resp.Continue, Remaining: resp.Remaining, Revision: resp.Revision}, nil
	case len(found) == 0:
		return nil, apierrors.NewNotFound(req.Kind.GroupResource(), req.Name)
	}
	return &client.Response{Object: found[0]}, nil
}

func (s *Server) ofNodes(ctx context.Context, nodes []kind.Instance) ([]kind.Instance, error) {
	names := make([]string, len(nodes))
	for i, n := range nodes {
		names[i] = n.GetName()
	}
	counted := s.readAll(ctx, names)
	out := []kind.Instance{}
	for _, n := range nodes {
		used, ok := counted[n.GetName()]
		if !ok || used.node.window == 0 {
			continue
		}
		m := s.nodes.New()
		m.ObjectMeta = described(n)
		m.Timestamp, m.Window, m.Usage = metav1.NewTime(used.node.at), metav1.Duration{Duration: used.node.window}, used.node.list()
		out = append(out, m)
	}
	return out, nil
}

func (s *Server) ofPods(ctx context.Context, pods []kind.Instance) ([]kind.Instance, error) {
	var names []string
	for _, obj := range pods {
		if p, ok := obj.(*corev1.Pod); ok && p.Spec.NodeName != "" && !slices.Contains(names, p.Spec.NodeName) {
			names = append(names, p.Spec.NodeName)
		}
	}
	counted := s.readAll(ctx, names)
	out := []kind.Instance{}
	for _, obj := range pods {
		p, ok := obj.(*corev1.Pod)
		if !ok {
			return nil, fmt.Errorf("usage: a pod is a %T", obj)
		}
		containers := counted[p.Spec.NodeName].pods[string(p.UID)]
		if len(containers) == 0 {
			continue
		}
		m := s.pods.New()
		m.ObjectMeta = described(p)
		for name, used := range containers {
			m.Containers = append(m.Containers, metrics.ContainerMetrics{Name: name, Usage: used.list()})
			if m.Timestamp.Time.Before(used.at) {
				m.Timestamp = metav1.NewTime(used.at)
			}
			m.Window.Duration = max(m.Window.Duration, used.window)
		}
		slices.SortFunc(m.Containers, func(a, b metrics.ContainerMetrics) int { return strings.Compare(a.Name, b.Name) })
		out = append(out, m)
	}
	return out, nil
}

// described is the metadata of what is said about an object: its labels, so that selectors mean the same.
func described(obj kind.Instance) metav1.ObjectMeta {
	return metav1.ObjectMeta{Name: obj.GetName(), Namespace: obj.GetNamespace(), Labels: obj.GetLabels(), CreationTimestamp: metav1.NewTime(time.Now())}
}

// used is what something uses.
type used struct {
	at        time.Time
	window    time.Duration // 0: nothing is known
	nanocores uint64
	memory    uint64
}

func (u used) list() corev1.ResourceList {
	return corev1.ResourceList{
		corev1.ResourceCPU:    *resource.NewScaledQuantity(int64(u.nanocores), resource.Nano),
		corev1.ResourceMemory: *resource.NewQuantity(int64(u.memory), resource.BinarySI),
	}
}

// nodeUsage is what a node uses, and its containers by the uid of their pod and their name.
type nodeUsage struct {
	node used
	pods map[string]map[string]used
}

// readAll reads the counters of nodes side by side. Those that do not answer are left out.
func (s *Server) readAll(ctx context.Context, names []string) map[string]nodeUsage {
	var wg sync.WaitGroup
	var mu sync.Mutex
	out := make(map[string]nodeUsage, len(names))
	turns := make(chan struct{}, maxReads)
	for _, name := range names {
		turns <- struct{}{}
		wg.Go(func() {
			defer func() { <-turns }()
			ctx, cancel := context.WithTimeout(ctx, readTimeout)
			defer cancel()
			node, err := client.For(s.client, kind.Node).Get(ctx, "", name, client.Cached())
			if err != nil {
				return
			}
			data, err := s.read(ctx, node, "/stats/summary")
			var said summary
			if err != nil || json.Unmarshal(data, &said) != nil {
				return
			}
			usage := s.count(name, &said, time.Now())
			mu.Lock()
			defer mu.Unlock()
			out[name] = usage
		})
	}
	wg.Wait()
	return out
}

// summary is the part of a node agent's stats API that is read.
type summary struct {
	Node counters `json:"node"`
	Pods []struct {
		PodRef struct {
			UID string `json:"uid"`
		} `json:"podRef"`
		Containers []counters `json:"containers"`
	} `json:"pods"`
}

type counters struct {
	Name      string      `json:"name"`
	StartTime metav1.Time `json:"startTime"`
	CPU       struct {
		UsageCoreNanoSeconds *uint64 `json:"usageCoreNanoSeconds"`
	} `json:"cpu"`
	Memory struct {
		WorkingSetBytes *uint64 `json:"workingSetBytes"`
	} `json:"memory"`
}

// count compares a node's counters with those that were read before. at is when they were read: what they say of that themselves is in whole seconds.
func (s *Server) count(node string, said *summary, at time.Time) nodeUsage {
	s.mu.Lock()
	defer s.mu.Unlock()
	if at.Sub(s.swept) > forgetAfter {
		s.swept = at
		maps.DeleteFunc(s.heard, func(_ string, h nodeHistory) bool { return at.Sub(h.at) > forgetAfter })
	}
	before, now := s.heard[node].counters, map[string]*history{} // what a node has no more is forgotten
	s.heard[node] = nodeHistory{at, now}
	one := func(key string, c *counters) used {
		if c.CPU.UsageCoreNanoSeconds == nil || c.Memory.WorkingSetBytes == nil {
			return used{}
		}
		h := before[key]
		if h == nil {
			h = &history{}
		}
		now[key] = h
		u := used{at: at, memory: *c.Memory.WorkingSetBytes}
		u.nanocores, u.window = h.rate(sample{u.at, *c.CPU.UsageCoreNanoSeconds}, c.StartTime.Time)
		return u
	}
	out := nodeUsage{node: one("", &said.Node), pods: map[string]map[string]used{}}
	for i := range said.Pods {
		p := &said.Pods[i]
		containers := map[string]used{}
		for j := range p.Containers {
			if u := one(p.PodRef.UID+"/"+p.Containers[j].Name, &p.Containers[j]); u.window > 0 {
				containers[p.Containers[j].Name] = u
			}
		}
		out.pods[p.PodRef.UID] = containers
	}
	return out
}
