package dashboard

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/fields"
)

// overviewRows limits each list of the overview.
const overviewRows = 8

type overview struct {
	Counts       []kindCount
	Problems     *problemCard
	Members      []member
	Gateways     gatewayCard
	Nodes        []node
	NodeCount    int
	CPU, Memory  usage
	NoUsage      string // why usage is unknown
	Warnings     []event
	MoreWarnings more
	Pools        []pool
	Queue        *queue // nil if there are no agents
	Rollouts     []rolloutRow
	MoreRollouts int
	Charts       []chart
	Empty        bool // the chosen namespace has none of the objects that are counted

	Forbidden []string // kinds that the viewer cannot list
	Errors    []string
}

// kindCount counts the objects of a kind by their color. Only those with problems count as Bad, so that a tile agrees with the list.
type kindCount struct {
	Resource                  *resource
	Total, Good, Warning, Bad int
	Troubled                  int // those of Warning and Bad that have problems
	Changing                  int // those of Warning that are being rolled out or scaled, and have none
	Failed, Waiting           int // those of Warning that have ended with a failure or are queued, and have none
}

func (c kindCount) Unhealthy() int { return c.Warning + c.Bad }

// Bar returns the segments of the health bar, in percent. A single unhealthy object among thousands stays visible.
func (c kindCount) Bar() (segments []segment) {
	end := 100.0
	for _, part := range []struct {
		tone tone
		n    int
	}{{bad, c.Bad}, {warning, c.Warning - c.Waiting}, {neutral, c.Waiting}, {good, c.Good}} {
		if part.n > 0 {
			width := min(end, max(3, 100*float64(part.n)/float64(c.Total)))
			end -= width
			segments = append(segments, segment{part.tone, end, width})
		}
	}
	return segments
}

type segment struct {
	Tone         tone
	Start, Width float64
}

// item is an object in a list.
type item struct {
	Kind, Namespace, Name, Link string
	Health                      health
	Created                     time.Time

	resource *resource
}

type member struct {
	Name, Role, Address, Link string
	Health                    health
}

type node struct {
	Name, Link  string
	Health      health
	CPU, Memory usage
}

// usage is the use of CPU in cores or of memory in bytes. Total is zero if it is unknown.
type usage struct{ Used, Total float64 }

func (u usage) Percent() int { return int(100*u.Used/max(u.Total, 1e-9) + 0.5) }

func (u usage) Cores() string { return fmt.Sprintf("%.2f of %.4g cores", u.Used, u.Total) }

func (u usage) Bytes() string {
	return fmt.Sprintf("%.1f of %.1f GiB", u.Used/(1<<30), u.Total/(1<<30))
}

func (u usage) plus(other usage) usage { return usage{u.Used + other.Used, u.Total + other.Total} }

func itemOf(p *page, r *resource, from *row) item {
	return item{
		Kind: r.Kind, Namespace: from.namespace, Name: from.name, Link: p.ObjectLink(r, from.namespace, from.name),
		Health: from.health, Created: from.created, resource: r,
	}
}

// fillOverview fills the overview. A viewer who can list nothing across namespaces is shown that of its kubeconfig or ServiceAccount.
func (v *viewer) fillOverview(ctx context.Context, p *page) (err error) {
	p.Title = "Overview"
	p.Overview, err = v.overview(ctx, p)
	own := namespaceOf(p.User)
	if v.login != nil && checkNames(v.login.Namespace) == nil {
		own = v.login.Namespace
	}
	keepsScope := err != nil || p.Namespace != "" || own == "" || len(p.Overview.Forbidden) == 0
	if keepsScope || slices.ContainsFunc(p.Overview.Counts, func(c kindCount) bool { return c.Resource.Namespaced }) {
		return err
	}
	p.Namespace, v.allowed = own, v.listable(ctx, own)
	p.Navigation = navigation(v.allowed)
	p.Overview, err = v.overview(ctx, p)
	return err
}

func (v *viewer) overview(ctx context.Context, p *page) (*overview, error) {
	o := &overview{}
	kinds := slices.Concat(
		v.resources.named(membersResource, "nodes", "pods", "deployments.apps", "statefulsets.apps", "daemonsets.apps", "jobs.batch"),
		v.resources.named("services", "persistentvolumeclaims"), v.resources.filter((*resource).custom), v.resources.named("namespaces"))
	var listed []listing
	for _, l := range v.listAll(ctx, kinds, p.Namespace) {
		if apierrors.IsUnauthorized(l.err) {
			return nil, l.err
		}
		if !o.check(l.resource.Title(), l.err) {
			continue
		}
		listed = append(listed, l)
		o.count(l)
		switch l.resource.Name() {
		case membersResource:
			o.addMembers(p, l)
		case "nodes":
			v.addNodes(ctx, p, o, l)
		}
	}
	if v.resources.byName(membersResource) == nil {
		v.addSingleMember(ctx, o)
	}
	reporting, cancel := context.WithTimeout(ctx, probeTimeout) // for all reports together, since they come from one member
	defer cancel()
	o.Charts = v.charts(reporting, p.Namespace)
	o.Gateways = v.gateways(reporting)
	v.addFleet(reporting, p, o, listed)
	checked := v.allowed.filter(func(r *resource) bool { return r.check != nil && !slices.Contains(kinds, r) })
	for _, l := range v.listAll(ctx, checked, p.Namespace) {
		if !apierrors.IsForbidden(l.err) && o.check(l.resource.Title(), l.err) {
			listed = append(listed, l)
		}
	}
	o.Problems = v.problemCard(p, listed)
	o.Empty = p.Namespace != "" && !slices.ContainsFunc(o.Counts, func(c kindCount) bool { return c.Resource.Namespaced && c.Total > 0 })
	warnings, err := v.events(ctx, p.Namespace, fields.Set{"type": corev1.EventTypeWarning})
	if o.check("Events", err) {
		warnings = slices.DeleteFunc(warnings, event.announcesProblem)
		o.Warnings, o.MoreWarnings.Count = first(warnings, overviewRows)
		o.MoreWarnings.Link = p.Link("kind", "events", "q", "type:warning")
		for i := range o.Warnings {
			o.Warnings[i].Link = v.eventLink(p, &o.Warnings[i])
		}
	}
	return o, nil
}

// fillWithoutQuorum shows which members are down while the API server rejects all requests except discovery and cached reads. It
// returns outage if it cannot.
func (v *viewer) fillWithoutQuorum(ctx context.Context, p *page, outage error) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	all, err := v.discover(ctx)
	members := all.byName(membersResource)
	if err != nil || members == nil {
		return outage
	}
	t, err := v.readTable(ctx, tablePath(members, "")+"&resourceVersion=0", nil)
	if err != nil {
		return outage
	}
	p.Title, p.Navigation, p.Overview = "Overview", navigation(all), &overview{Errors: []string{"all kinds: " + outage.Error()}}
	v.resources = all
	v.readProblems(ctx, p)
	p.Overview.Problems = v.problemCard(p, nil)
	p.Overview.addMembers(p, listing{resource: members, table: v.problems.mark(members, t)})
	return nil
}

// check records why a kind could not be listed, and reports whether the listing succeeded.
func (o *overview) check(title string, err error) bool {
	if apierrors.IsForbidden(err) {
		o.Forbidden = append(o.Forbidden, title)
	} else if err != nil && !slices.ContainsFunc(o.Errors, func(known string) bool { return strings.HasSuffix(known, err.Error()) }) {
		o.Errors = append(o.Errors, title+": "+err.Error())
	}
	return err == nil
}

func (o *overview) count(l listing) {
	c := kindCount{Resource: l.resource, Total: len(l.table.rows)}
	name := l.resource.Name()
	for _, r := range l.table.rows {
		switch tone := r.health.Tone; {
		case tone == good:
			c.Good++
		case tone == bad && r.troubled():
			c.Bad++
		case tone >= warning:
			c.Warning++
		}
		switch {
		case r.troubled():
			c.Troubled++
		case r.changing:
			c.Changing++
		case r.failed && r.health.unhealthy():
			c.Failed++
		case r.waiting && r.health.unhealthy():
			c.Waiting++
		}
	}
	if name == "services" && c.Unhealthy() == 0 {
		return
	}
	// An application's few kinds are shown even when empty; the many of installed operators are not.
	showsWhenEmpty := name == "pods" || name == "nodes" || (l.resource.custom() && len(o.Counts) < 4)
	isShown := name != membersResource && name != "namespaces" && (c.Total > 0 || showsWhenEmpty)
	if isShown {
		o.Counts = append(o.Counts, c)
	}
}

func (o *overview) addMembers(p *page, l listing) {
	for _, r := range l.table.rows {
		m := member{Name: r.name, Role: "Learner", Address: l.table.cell(r, "Address"), Link: p.ObjectLink(l.resource, "", r.name), Health: r.health}
		if l.table.cell(r, "Leader") == "true" {
			m.Role = "Leader"
		} else if l.table.cell(r, "Voter") == "true" {
			m.Role = "Voter"
		}
		o.Members = append(o.Members, m)
	}
}

// addSingleMember shows the readiness of an API server that does not serve members. It serves them once a second member joins.
func (v *viewer) addSingleMember(ctx context.Context, o *overview) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	m := member{Name: "API server", Health: health{Tone: good, State: "Ready"}}
	body, err := v.open(ctx, "/readyz", "*/*")
	switch {
	case apierrors.IsForbidden(err):
		return
	case err != nil:
		checks := slices.DeleteFunc(strings.Split(err.Error(), "\n"), func(line string) bool { return strings.HasPrefix(line, "[+]") })
		m.Health = health{bad, "NotReady", strings.Join(checks, "\n")}
	default:
		defer body.Close()
	}
	for _, found := range v.problems.Current {
		if found.Object.Resource == membersResource {
			m.Health = m.Health.worse(healthOf(found))
		}
	}
	m.Health = v.problems.qualify(m.Health)
	o.Members = append(o.Members, m)
}

// addNodes adds the total usage, and the nodes that are least healthy or busiest.
func (v *viewer) addNodes(ctx context.Context, p *page, o *overview, l listing) {
	var metrics struct {
		Items []struct {
			Metadata struct{ Name string }
			Usage    map[corev1.ResourceName]string
		}
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if err := v.get(ctx, "/apis/metrics.k8s.io/v1beta1/nodes", &metrics); err != nil {
		o.NoUsage = err.Error()
	} else if len(metrics.Items) == 0 {
		o.NoUsage = "no node has reported any yet"
	}
	used := map[string]map[corev1.ResourceName]string{}
	for _, item := range metrics.Items {
		used[item.Metadata.Name] = item.Usage
	}
	counted := map[string]bool{} // the nodes of one process all report the whole machine
	for _, r := range l.table.rows {
		n := node{Name: r.name, Link: p.ObjectLink(l.resource, "", r.name), Health: r.health}
		if u := used[r.name]; u != nil {
			n.CPU = usage{parseQuantity(u[corev1.ResourceCPU]), parseQuantity(r.allocatable[corev1.ResourceCPU])}
			n.Memory = usage{parseQuantity(u[corev1.ResourceMemory]), parseQuantity(r.allocatable[corev1.ResourceMemory])}
		}
		if n.CPU.Total > 0 && !counted[r.machine] {
			counted[r.machine] = r.machine != ""
			o.CPU, o.Memory = o.CPU.plus(n.CPU), o.Memory.plus(n.Memory)
		}
		o.Nodes = append(o.Nodes, n)
	}
	if o.NodeCount = len(o.Nodes); o.NodeCount > overviewRows {
		load := func(n node) int { return max(n.CPU.Percent(), n.Memory.Percent()) }
		slices.SortStableFunc(o.Nodes, func(a, b node) int { return cmp.Or(cmp.Compare(b.Health.Tone, a.Health.Tone), load(b)-load(a)) })
		o.Nodes = o.Nodes[:overviewRows]
	}
}
