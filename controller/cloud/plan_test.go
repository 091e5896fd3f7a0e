package cloud

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/controller/internal/elapsed"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// makeNode parses "name cpus", followed by further properties of the node.
func makeNode(name string, cpus int, more ...func(*corev1.Node)) *corev1.Node {
	n := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}}
	n.Status.Allocatable = corev1.ResourceList{
		corev1.ResourceCPU: *resource.NewQuantity(int64(cpus), resource.DecimalSI), corev1.ResourceMemory: resource.MustParse("8Gi"), corev1.ResourcePods: resource.MustParse("110"),
	}
	n.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}
	for _, f := range more {
		f(n)
	}
	return n
}

func unready(n *corev1.Node) { n.Status.Conditions[0].Status = corev1.ConditionUnknown }
func leaving(n *corev1.Node) {
	n.Spec.Taints = append(n.Spec.Taints, corev1.Taint{Key: Leaving, Value: "1000", Effect: corev1.TaintEffectNoSchedule})
}
func fresh(n *corev1.Node) { n.Spec.Taints = append(n.Spec.Taints, corev1.Taint{Key: Uninitialized}) }
func off(n *corev1.Node)   { n.Spec.Taints = append(n.Spec.Taints, corev1.Taint{Key: Shutdown}) }
func known(n *corev1.Node) { n.Spec.ProviderID = "memory:///" + n.Name }
func label(k, v string) func(*corev1.Node) {
	return func(n *corev1.Node) { n.Labels = map[string]string{k: v} }
}

func makePod(name, cpu string, more ...func(*corev1.Pod)) *corev1.Pod {
	p := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name, UID: types.UID(name), Labels: map[string]string{"app": "web"}}}
	p.OwnerReferences = []metav1.OwnerReference{{Kind: "ReplicaSet", Name: "web", UID: "web", Controller: new(true)}}
	p.Spec.Containers = []corev1.Container{{Name: "c", Resources: corev1.ResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse(cpu)}}}}
	for _, f := range more {
		f(p)
	}
	return p
}

func noted(key, value string) func(*corev1.Pod) {
	return func(p *corev1.Pod) { p.Annotations = map[string]string{key: value} }
}
func on(label, value string) func(*corev1.Pod) {
	return func(p *corev1.Pod) { p.Spec.NodeSelector = map[string]string{label: value} }
}
func daemon(p *corev1.Pod) { p.OwnerReferences[0].Kind = "DaemonSet" }
func orphan(p *corev1.Pod) { p.OwnerReferences = nil }
func system(p *corev1.Pod) { p.Namespace = "kube-system" }
func scratch(p *corev1.Pod) {
	p.Spec.Volumes = []corev1.Volume{{Name: "tmp", VolumeSource: corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{}}}}
}

func TestConfigErrorsNameTheField(t *testing.T) {
	type nothing struct{ Provider }
	type groups struct {
		Provider
		NodeGroups
	}
	type routesOnly struct {
		Provider
		Routes
	}
	for _, tt := range []struct {
		cfg  Config
		want string // empty means valid
	}{
		{Config{}, "Config.Provider: nil"},
		{Config{Provider: nothing{}}, "cloud.nothing implements none of Instances"},
		{Config{Provider: groups{}}, "NodeGroups but not Instances"},
		{Config{Provider: routesOnly{}}, ""},
		{Config{Provider: routesOnly{}, Workers: -1}, "Workers -1"},
		{Config{Provider: routesOnly{}, Scaling: Scaling{Utilization: 50}}, "Utilization 50"},
		{Config{Provider: routesOnly{}, Scaling: Scaling{IdleFor: -time.Second}}, "Scaling.IdleFor: -1s"},
	} {
		if tt.want == "" {
			require.NoError(t, tt.cfg.Validate())
			continue
		}
		require.ErrorContains(t, tt.cfg.Validate(), tt.want)
	}
}

func TestGone(t *testing.T) {
	now := time.Unix(10000, 0)
	aged := func(age time.Duration) func(*corev1.Node) {
		return func(n *corev1.Node) { n.CreationTimestamp = metav1.NewTime(now.Add(-age)) }
	}
	for _, tt := range []struct {
		name string
		node *corev1.Node
		want bool
	}{
		{"ready: it has a machine", makeNode("n", 1, known), false},
		{"silent", makeNode("n", 1, known, unready), true},
		{"ready still, and removed on purpose", makeNode("n", 1, known, leaving), true},
		{"none of the cloud's", makeNode("n", 1, unready), false},
		{"the cloud may not know it yet", makeNode("n", 1, unready, fresh, aged(time.Second)), false},
		{"the cloud should know it by now", makeNode("n", 1, unready, fresh, aged(time.Minute)), true},
	} {
		require.Equal(t, tt.want, gone(tt.node, elapsed.Instant{Time: now}), tt.name)
	}
}

func TestDescribe(t *testing.T) {
	machine := Instance{
		ProviderID: "memory:///n", Type: "small", Zone: "a", Region: "r",
		Labels: map[string]string{"rack": "7", "team": "theirs", "node.kubernetes.io/x": "y", "k8s.io/x": "y", "notk8s.io/x": "y"},
	}
	down := machine
	down.Shutdown = true
	all := "beta.kubernetes.io/instance-type=small,failure-domain.beta.kubernetes.io/region=r,failure-domain.beta.kubernetes.io/zone=a," +
		"node.kubernetes.io/instance-type=small,notk8s.io/x=y,rack=7,team=mine,topology.kubernetes.io/region=r,topology.kubernetes.io/zone=a"
	for _, tt := range []struct {
		name           string
		node           *corev1.Node
		machine        *Instance
		labels, taints string
	}{
		{"new", makeNode("n", 1, fresh, label("team", "mine")), &machine, all, ""},
		{"new, without a taint", makeNode("n", 1, label("team", "mine")), &machine, all, ""},
		{"new, and off", makeNode("n", 1, fresh, unready, label("team", "mine")), &down, all, Shutdown},
		{"known", makeNode("n", 1, known, label("team", "mine")), &machine, "team=mine", ""},
		{"goes off", makeNode("n", 1, known, unready), &down, "", Shutdown},
		{"starts", makeNode("n", 1, known, unready, off), &machine, "", Shutdown},
		{"is back", makeNode("n", 1, known, off), &down, "", ""},
	} {
		describe(tt.node, tt.machine)
		require.Equal(t, "memory:///n", tt.node.Spec.ProviderID, tt.name)
		require.Equal(t, tt.labels, labels.Set(tt.node.Labels).String(), tt.name)
		var taints []string
		for _, t := range tt.node.Spec.Taints {
			taints = append(taints, t.Key)
		}
		require.Equal(t, tt.taints, strings.Join(taints, " "), tt.name)
	}
}

func TestAddresses(t *testing.T) {
	parse := func(text string) (out []corev1.NodeAddress) {
		for f := range strings.FieldsSeq(text) {
			kind, address, _ := strings.Cut(f, "=")
			out = append(out, corev1.NodeAddress{Type: corev1.NodeAddressType(kind), Address: address})
		}
		return out
	}
	for _, tt := range []struct{ has, machine, provided, want, err string }{
		{"InternalIP=10.0.0.1 Hostname=n", "", "", "InternalIP=10.0.0.1 Hostname=n", ""},
		{"InternalIP=127.0.0.1 Hostname=n", "InternalIP=10.0.0.1 ExternalIP=203.0.113.1", "", "InternalIP=10.0.0.1 ExternalIP=203.0.113.1 Hostname=n", ""},
		{"Hostname=n", "Hostname=m InternalIP=10.0.0.1", "", "Hostname=m InternalIP=10.0.0.1", ""},
		{"", "InternalIP=10.0.0.1 InternalIP=10.0.0.2 ExternalIP=203.0.113.1", "10.0.0.2", "InternalIP=10.0.0.2 ExternalIP=203.0.113.1", ""},
		{"", "InternalIP=10.0.0.1 InternalIP=fd00::1 InternalIP=10.0.0.2", "fd00:0::1, 10.0.0.1", "InternalIP=fd00::1 InternalIP=10.0.0.1", ""},
		{"", "InternalIP=10.0.0.1", "10.0.0.3", "", "no address 10.0.0.3"},
		{"", "InternalIP=10.0.0.1", "me", "", `"me", want addresses`},
	} {
		n := makeNode("n", 1)
		n.Status.Addresses = parse(tt.has)
		if tt.provided != "" {
			n.Annotations = map[string]string{providedAddress: tt.provided}
		}
		got, err := addressesOf(n, &Instance{Addresses: parse(tt.machine)})
		if tt.err != "" {
			require.ErrorContains(t, err, tt.err)
			continue
		}
		require.NoError(t, err)
		require.Equal(t, parse(tt.want), got, "%+v", tt)
	}
}

func TestNextBalancerStep(t *testing.T) {
	nodes := []*corev1.Node{makeNode("a", 1, known), makeNode("b", 1, known)}
	service := func(change ...func(*corev1.Service)) *corev1.Service {
		s := &corev1.Service{Spec: corev1.ServiceSpec{Type: corev1.ServiceTypeLoadBalancer, Ports: []corev1.ServicePort{{Port: 80}}}}
		for _, f := range change {
			f(s)
		}
		return s
	}
	held := func(s *corev1.Service) { s.Finalizers = []string{"other", Cleanup} }
	dying := func(s *corev1.Service) { s.DeletionTimestamp = &metav1.Time{} }
	inside := func(s *corev1.Service) { s.Spec.Type = corev1.ServiceTypeClusterIP }
	classed := func(s *corev1.Service) { s.Spec.LoadBalancerClass = new("example.com/other") }
	made := &balancer{service: service(), nodes: identities(nodes), complete: true}
	for _, tt := range []struct {
		name  string
		now   *corev1.Service
		made  *balancer
		nodes []*corev1.Node
		want  balancerStep
	}{
		{"new", service(), nil, nodes, makeBalancer},
		{"as it is to be", service(held), made, nodes, keepBalancer},
		{"not done yet", service(held), &balancer{service: service(), nodes: identities(nodes)}, nodes, makeBalancer},
		{"another port", service(func(s *corev1.Service) { s.Spec.Ports[0].Port = 81 }), made, nodes, makeBalancer},
		{"an annotation for the cloud", service(func(s *corev1.Service) { s.Annotations = map[string]string{"a": "b"} }), made, nodes, makeBalancer},
		{"other pods", service(func(s *corev1.Service) { s.Spec.Selector = map[string]string{"a": "b"} }), made, nodes, keepBalancer},
		{"a node less", service(), made, nodes[1:], updateNodes},
		{"deleted", service(held, dying), made, nodes, removeBalancer},
		{"deleted before there was one", service(dying), nil, nodes, keepBalancer},
		{"another type", service(held, inside), made, nodes, removeBalancer},
		{"never had one", service(inside), nil, nodes, keepBalancer},
		{"another's", service(classed), nil, nodes, keepBalancer},
		{"another's, deleted", service(classed, held, dying), nil, nodes, removeBalancer},
	} {
		require.Equal(t, tt.want, next(tt.now, tt.made, tt.nodes), tt.name)
	}
}

func TestServes(t *testing.T) {
	const exclude = corev1.LabelNodeExcludeBalancers
	for _, tt := range []struct {
		name      string
		node      *corev1.Node
		onlyReady bool
		want      bool
	}{
		{"ready", makeNode("n", 1), true, true},
		{"not ready, with health checks", makeNode("n", 1, unready), false, true},
		{"not ready, without", makeNode("n", 1, unready), true, false},
		{"excluded", makeNode("n", 1, label(exclude, "")), false, false},
		{"excluded in words", makeNode("n", 1, label(exclude, "true")), false, false},
		{"not excluded", makeNode("n", 1, label(exclude, "false")), false, true},
		{"about to go", makeNode("n", 1, leaving), false, false},
		{"not known to the cloud", makeNode("n", 1, fresh), false, false},
	} {
		require.Equal(t, tt.want, serves(tt.node, tt.onlyReady), tt.name)
	}
}

func TestCompareRoutes(t *testing.T) {
	node := func(name, ranges, address string) *corev1.Node {
		n := makeNode(name, 1)
		n.Spec.PodCIDRs = strings.Fields(ranges)
		n.Status.Addresses = []corev1.NodeAddress{{Type: corev1.NodeExternalIP, Address: "203.0.113.1"}, {Type: corev1.NodeInternalIP, Address: address}}
		return n
	}
	route := func(id, node, to, address string) Route {
		r := Route{ID: id, Node: node, Range: netip.MustParsePrefix(to)}
		if address != "" {
			r.Address = netip.MustParseAddr(address)
		}
		return r
	}
	text := func(routes []Route) string {
		var out []string
		for _, r := range routes {
			out = append(out, fmt.Sprintf("%s:%s:%s:%s", r.ID, r.Node, r.Range, r.Address))
		}
		return strings.Join(out, " ")
	}
	nodes := []*corev1.Node{node("a", "10.0.1.0/24 fd00:1::/64", "10.1.0.1"), node("b", "10.0.2.0/24", "10.1.0.2"), node("c", "", "10.1.0.3")}
	missing, needless := compareRoutes(nodes, []Route{
		route("1", "a", "10.0.1.0/24", ""),         // leads to the machine
		route("2", "b", "10.0.2.0/24", "10.1.0.9"), // the address that b had
		route("3", "gone", "10.0.9.0/24", "10.1.0.9"),
	})
	require.Equal(t, ":a:fd00:1::/64:invalid IP :b:10.0.2.0/24:10.1.0.2", text(missing))
	require.Equal(t, "2:b:10.0.2.0/24:10.1.0.9 3:gone:10.0.9.0/24:10.1.0.9", text(needless))
}

// offers parses groups of the form "name/min/size/max/cpus". Each group's nodes have its name as a label.
func offersOf(text string) (out []*offer) {
	for f := range strings.FieldsSeq(text) {
		o := &offer{}
		var cpus int
		_, err := fmt.Sscanf(strings.ReplaceAll(f, "/", " "), "%s %d %d %d %d", &o.Name, &o.Min, &o.Size, &o.Max, &cpus)
		if err != nil {
			panic(err)
		}
		o.node = makeNode("template", cpus, label("group", o.Name))
		out = append(out, o)
	}
	return out
}

func TestGrow(t *testing.T) {
	pods := func(n int, cpu string, more ...func(*corev1.Pod)) (out []*corev1.Pod) {
		for i := range n {
			out = append(out, makePod(fmt.Sprintf("%s-%d", cpu, i), cpu, more...))
		}
		return out
	}
	for _, tt := range []struct {
		name    string
		pods    []*corev1.Pod
		offers  string
		room    int
		want    string
		waiting string // of the last pod
	}{
		{"nobody waits", nil, "a/0/0/9/4", 99, "", ""},
		{"one fits what there is", pods(1, "1"), "a/0/0/9/4", 99, "", ""},
		{"two fill a node", pods(3, "2"), "a/0/0/9/4", 99, "a+1", ""},
		{"the least waste", pods(2, "3"), "a/0/0/9/8 b/0/0/9/4 c/0/0/9/3", 99, "c+2", ""},
		{"the rest goes elsewhere", pods(4, "3"), "a/0/0/9/8 c/0/1/2/3", 99, "c+1 a+2", ""},
		{"too large for all", pods(1, "9"), "a/0/0/9/8 b/0/0/9/4", 99, "", "a: too small, b: too small"},
		{"at the maximum", pods(3, "4"), "a/0/0/2/4", 99, "a+2", "a: it has its maximum of 2 nodes"},
		{"the cluster is full", pods(3, "4"), "a/0/0/9/4", 1, "a+1", "a: the cluster has its maximum of nodes"},
		{"only one is selected", pods(2, "4", on("group", "b")), "a/0/0/9/4 b/0/0/9/8", 99, "b+1", ""},
		{"the minimum", nil, "a/2/0/9/4 b/1/1/2/4", 99, "a+2", ""},
		{"the minimum is enough", pods(3, "3"), "a/3/0/9/4", 99, "a+3", ""},
		{"the minimum is too little", pods(3, "3"), "a/2/0/9/4", 99, "a+3", ""},
		{"no group", pods(1, "9"), "", 99, "", "there is no group of nodes"},
	} {
		sim := naive{"old": {node: makeNode("old", 2)}}
		plan := grow(sim, tt.pods, offersOf(tt.offers), tt.room)
		var got []string
		for _, g := range plan.growths {
			got = append(got, fmt.Sprintf("%s+%d", g.group.Name, g.by))
		}
		require.Equal(t, tt.want, strings.Join(got, " "), tt.name)
		if len(tt.pods) > 0 {
			require.Equal(t, tt.waiting, plan.waiting[tt.pods[len(tt.pods)-1].UID], tt.name)
		}
	}
}

func TestGrowLeavesRoomForDaemons(t *testing.T) {
	offers := offersOf("a/0/0/9/4")
	offers[0].daemons = []*corev1.Pod{makePod("log", "1", daemon)}
	require.Equal(t, "a: too small", grow(naive{}, []*corev1.Pod{makePod("p", "4")}, offers, 99).waiting["p"])
	require.Equal(t, 2, grow(naive{}, []*corev1.Pod{makePod("p", "2"), makePod("q", "2")}, offers, 99).growths[0].by)
}

func TestMoving(t *testing.T) {
	guard := []budget{{"default", labels.SelectorFromSet(labels.Set{"app": "web"}), 1}}
	system2 := []budget{{"kube-system", labels.Everything(), 1}}
	for _, tt := range []struct {
		name    string
		pods    []*corev1.Pod
		budgets []budget
		move    int
		why     string
	}{
		{"ordinary", []*corev1.Pod{makePod("a", "1"), makePod("d", "1", daemon)}, nil, 1, ""},
		{"of a file", []*corev1.Pod{makePod("a", "1", orphan, noted(mirrorOfFile, "x"))}, nil, 0, ""},
		{"nobody's", []*corev1.Pod{makePod("a", "1", orphan)}, nil, 0, "has no controller"},
		{"nobody's, and safe", []*corev1.Pod{makePod("a", "1", orphan, noted(safeToEvict, "true"))}, nil, 1, ""},
		{"not safe", []*corev1.Pod{makePod("a", "1", noted(safeToEvict, "false"))}, nil, 0, "not safe to evict"},
		{"the system's", []*corev1.Pod{makePod("a", "1", system)}, nil, 0, "is the system's"},
		{"the system's, with a budget", []*corev1.Pod{makePod("a", "1", system)}, system2, 1, ""},
		{"with data", []*corev1.Pod{makePod("a", "1", scratch)}, nil, 0, "in volume tmp"},
		{"with data that may go", []*corev1.Pod{makePod("a", "1", scratch, noted(safeVolumes, "x,tmp"))}, nil, 1, ""},
		{"one within a budget", []*corev1.Pod{makePod("a", "1")}, guard, 1, ""},
		{"two against a budget", []*corev1.Pod{makePod("a", "1"), makePod("b", "1", noted(safeToEvict, "true"))}, guard, 0,
			"allows 1 of 2 evictions"},
	} {
		move, why := moving(tt.pods, tt.budgets)
		require.Len(t, move, tt.move, tt.name)
		if tt.why == "" {
			require.Empty(t, why, tt.name)
		}
		require.Contains(t, why, tt.why, tt.name)
	}
}

func TestIdle(t *testing.T) {
	for _, tt := range []struct{ name, nodes, want string }{ // node:cpus used of 10, after "@" since when it is idle
		{"empty ones", "a: b: c:9", "a b"},
		{"too busy", "a:5 b:5", ""},
		{"each could take the other's: one goes", "a:4 b:4", "a"},
		{"one that takes another's pods stays", "a:1 b:1 c:8", "a"},
		{"the one that is idle for longer", "a:4@9 b:4@5", "b"},
		{"one that is idle goes before a new one", "a:4 b:4@5", "b"},
		{"no room elsewhere", "a:4 b:9", ""},
		{"two pods, two places", "a:2,2 b:8 c:8", "a"},
	} {
		sim := naive{}
		var all []*candidate
		for f := range strings.FieldsSeq(tt.nodes) {
			name, used, _ := strings.Cut(f, ":")
			used, since, _ := strings.Cut(used, "@")
			c := &candidate{node: makeNode(name, 10), group: &offer{}}
			if since != "" {
				c.since = time.Unix(int64(since[0]), 0)
			}
			for i, cpu := range strings.FieldsFunc(used, func(r rune) bool { return r == ',' }) {
				c.pods = append(c.pods, makePod(fmt.Sprint(name, i), cpu))
			}
			sim[name] = naiveNode{c.node, c.pods}
			all = append(all, c)
		}
		var got []string
		for _, c := range idle(sim, all, nil, 0.5, func(string) bool { return true }) {
			got = append(got, c.node.Name)
		}
		require.Equal(t, tt.want, strings.Join(got, " "), tt.name)
	}
}

func TestLeave(t *testing.T) {
	now := time.Unix(10000, 0)
	for _, tt := range []struct {
		name, nodes string // node:group:pods:minutes idle
		min, size   int
		draining    int
		want        string
	}{
		{"empty ones at once", "a:0:10 b:0:11 c:0:9", 0, 3, 0, "a b"},
		{"one with pods at a time", "a:1:10 b:1:10 c:0:10", 0, 3, 0, "a c"},
		{"none with pods beside another", "a:1:10 c:0:10", 0, 3, 1, "c"},
		{"the minimum stays", "a:0:10 b:0:10 c:0:10", 2, 3, 0, "a"},
		{"the minimum stays, with one that leaves", "a:0:10 b:0:10", 2, 3, 1, ""},
	} {
		group := &offer{NodeGroup: NodeGroup{Name: "g", Min: tt.min, Size: tt.size}}
		var all []*candidate
		for f := range strings.FieldsSeq(tt.nodes) {
			var pods, minutes int
			name, rest, _ := strings.Cut(f, ":")
			_, err := fmt.Sscanf(rest, "%d:%d", &pods, &minutes)
			require.NoError(t, err)
			all = append(all, &candidate{node: makeNode(name, 1), group: group, move: make([]*corev1.Pod, pods), since: now.Add(-time.Duration(minutes) * time.Minute)})
		}
		var got []string
		for _, c := range leave(all, map[string]int{"g": tt.draining}, 10*time.Minute, now) {
			got = append(got, c.node.Name)
		}
		require.Equal(t, tt.want, strings.Join(got, " "), tt.name)
	}
}

func TestCalm(t *testing.T) {
	now, never := time.Unix(10000, 0), time.Time{}
	cfg := &Scaling{AfterGrowth: 10 * time.Minute, AfterFailed: 3 * time.Minute}
	for _, tt := range []struct {
		grown, failed time.Time
		want          bool
	}{
		{never, never, true},
		{now.Add(-9 * time.Minute), never, false},
		{now.Add(-10 * time.Minute), never, true},
		{never, now.Add(-2 * time.Minute), false},
		{now.Add(-time.Hour), now.Add(-3 * time.Minute), true},
	} {
		require.Equal(t, tt.want, calm(tt.grown, tt.failed, now, cfg), "%+v", tt)
	}
}

func TestDrain(t *testing.T) {
	dying := func(p *corev1.Pod) { p.DeletionTimestamp = &metav1.Time{} }
	for _, tt := range []struct {
		name string
		node *corev1.Node
		pods []*corev1.Pod
		at   int64 // it began at 1000
		want string
	}{
		{"pods go first", makeNode("n", 1, leaving), []*corev1.Pod{makePod("a", "1"), makePod("b", "1", dying), makePod("d", "1", daemon)}, 1001, "1 false false"},
		{"they are going", makeNode("n", 1, leaving), []*corev1.Pod{makePod("b", "1", dying)}, 1001, "0 false false"},
		{"they don't go", makeNode("n", 1, leaving), []*corev1.Pod{makePod("a", "1")}, 1601, "0 false true"},
		{"empty", makeNode("n", 1, leaving), []*corev1.Pod{makePod("d", "1", daemon)}, 1601, "0 true false"},
		{"lost, so that nobody tells", makeNode("n", 1, leaving, unready), []*corev1.Pod{makePod("b", "1", dying)}, 1601, "0 true false"},
	} {
		got := drain(tt.node, tt.pods, 10*time.Minute, elapsed.Instant{Time: time.Unix(tt.at, 0)})
		require.Equal(t, tt.want, fmt.Sprintln(len(got.evict), got.empty, got.giveUp)[:len(tt.want)], tt.name)
	}
}
