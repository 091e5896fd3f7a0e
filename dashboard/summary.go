package dashboard

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// summaryLines limits the lines of a spec or a status on the Summary tab.
const summaryLines = 25

// summaryWarnings limits the events there.
const summaryWarnings = 3

type summary struct {
	Facts               []fact
	Labels, Annotations []fact
	Conditions          []conditionRow
	Containers          []container
	LastFailure         *unitFailure
	Deleted             time.Time
	Finalizers          []string
	Warnings            []event
	MoreWarnings        more
	FormerUnits         *formerUnits // of a machine that is not ready
	Why                 why
	Pods                string // link to the pods of a node
	Blockers            blockers
	Shares              []share      // of a node or an agent
	Directories         *directories // of an agent
	Fields              []excerpt    // of a custom kind
	Note                string       // why it is unhealthy, unless something else says so
}

// excerpt is the beginning of the spec or the status of an object.
type excerpt struct {
	Title string
	Lines []yamlLine
	More  bool
}

type fact struct{ Name, Value, Link string }

type conditionRow struct {
	condition
	Since time.Time
}

// summary fills the first tab. t is the object's table, or nil if it has none.
func (v *viewer) summary(ctx context.Context, p *page, o *objectPage, t *table) (*summary, error) {
	obj := o.object
	s := &summary{Labels: facts(obj.GetLabels()), Annotations: facts(obj.GetAnnotations()), Finalizers: obj.GetFinalizers()}
	if at := obj.GetDeletionTimestamp(); at != nil {
		s.Deleted = at.Time
	}
	if t != nil && len(t.rows) == 1 {
		for i, c := range t.columns {
			if f := (fact{Name: c.Name, Value: truncate(t.rows[0].cells[i], 1024)}); c.Format != "name" && f.Value != "" && f.Value != "<none>" {
				if c.Name == "Node" {
					f.Link = p.ObjectLink(v.resources.byName("nodes"), "", f.Value)
				}
				s.Facts = append(s.Facts, f)
			}
		}
	}
	for _, owner := range obj.GetOwnerReferences() {
		link := p.ObjectLink(v.resources.byKind(owner.APIVersion, owner.Kind), o.Namespace, owner.Name)
		s.Facts = append(s.Facts, fact{"Owner", owner.Kind + " " + owner.Name, link})
	}
	var generic struct{ Status wireStatus }
	if err := convert(obj, &generic); err != nil {
		return nil, err
	}
	s.Facts = append(s.Facts, generic.Status.unitFacts(obj.GetLabels())...)
	s.LastFailure = v.unitFailure(ctx, p, o)
	for _, c := range generic.Status.Conditions {
		s.Conditions = append(s.Conditions, conditionRow{c, parseTime(c.LastTransitionTime)})
	}
	switch p.Resource.Name() {
	case "pods":
		var pod corev1.Pod
		if err := convert(obj, &pod); err != nil {
			return nil, err
		}
		s.Containers = containersOf(&pod)
		v.addLastLines(ctx, p, o, &pod, s.Containers)
	case "nodes":
		s.Pods = p.Link("kind", "pods", "ns", "", "q", `node:"`+o.Name+`"`)
	case "configmaps", "secrets":
		s.Facts = append(s.Facts, keysOf(obj))
	}
	if _, isAgent := obj.GetLabels()[agentapi.ReadyLabel]; isAgent {
		link := p.Link("view", "search", "ns", "", "q", strings.ToLower(p.Resource.Kind)+`:"`+o.Name+`"`)
		s.Facts = append(s.Facts, fact{Name: "Units", Value: "Bound or pinned here", Link: link})
		s.Directories = v.directories(ctx, p, o.Name)
	}
	isReady := func(c condition) bool { return c.Type == string(corev1.NodeReady) && c.Status == "True" }
	isLostNode := p.Resource.Name() == "nodes" && !slices.ContainsFunc(generic.Status.Conditions, isReady)
	if isLostNode || obj.GetLabels()[agentapi.ReadyLabel] == "false" {
		s.FormerUnits = v.formerUnits(ctx, p, o.Name)
	}
	if p.Resource.custom() {
		var err error
		if s.Fields, err = fieldsOf(obj); err != nil {
			return nil, err
		}
	}
	if !p.Resource.Namespaced {
		s.Shares = sharesOf(v.capacity(ctx, p.Resource, url.Values{"name": {o.Name}}).Machines[o.Name])
	}
	if name := p.Resource.Name(); name == "pods" || name == "nodes" {
		s.Facts = append(s.Facts, v.usageFacts(ctx, p.Resource, o)...)
	}
	if o.Health.Tone != good {
		events, _ := v.eventsOf(ctx, p, o) // the Events tab reports the error
		events = slices.DeleteFunc(events, func(e event) bool { return e.Type != corev1.EventTypeWarning || e.announcesProblem() })
		s.Warnings, s.MoreWarnings.Count = first(events, summaryWarnings)
		s.MoreWarnings.Link = p.With("tab", "Events")
	}
	s.Why, s.Blockers = v.why(ctx, p, o), v.blockers(ctx, p, o, &generic.Status)
	if o.Health.unhealthy() && s.Deleted.IsZero() {
		s.Note = o.Health.Message
	}
	s.dropRepetitions(o.Problems)
	return s, nil
}

// dropRepetitions keeps each explanation only in the card that shows it best.
func (s *summary) dropRepetitions(problems []problem) {
	var shown []string
	for _, p := range problems {
		shown = append(shown, p.Object.Kind+" "+p.Object.Name+": "+p.Message) // as an owner has it
	}
	repeats := func(message string) bool {
		message = strings.TrimSuffix(message, ".")
		found := slices.ContainsFunc(shown, func(other string) bool { return strings.Contains(other, message) })
		shown = append(shown, message)
		return found && message != ""
	}
	for i := range s.Blockers.Objects {
		h := &s.Blockers.Objects[i].Health
		if slices.ContainsFunc(shown, func(other string) bool { return strings.HasSuffix(other, h.Message) }) {
			h.Message = ""
		}
	}
	if s.Why.Placement != nil {
		repeats(s.Why.Placement.Message)
	}
	if s.LastFailure != nil {
		repeats(s.LastFailure.Message)
	}
	explained := worstOf(s.Containers).Health.Message != ""
	s.Why.Attempts = slices.DeleteFunc(s.Why.Attempts, func(a attempt) bool {
		return (a.Controller == "kubelet" && explained) || repeats(a.Message)
	})
	for i := range s.Conditions {
		if c := &s.Conditions[i]; repeats(c.Message) {
			c.Message = ""
		}
	}
	crashed := slices.ContainsFunc(s.Containers, func(c container) bool { return c.Crashed })
	s.Warnings = slices.DeleteFunc(s.Warnings, func(e event) bool { return (e.Reason == "BackOff" && crashed) || repeats(e.Message) })
	if repeats(s.Note) {
		s.Note = ""
	}
}

// keysOf names the keys of a ConfigMap or a Secret.
func keysOf(obj *unstructured.Unstructured) fact {
	var keys []string
	for _, field := range []string{"data", "binaryData"} {
		values, _ := obj.Object[field].(map[string]any)
		keys = slices.AppendSeq(keys, maps.Keys(values))
	}
	slices.Sort(keys)
	return fact{Name: "Keys", Value: truncate(cmp.Or(strings.Join(keys, ", "), "none"), 1024)}
}

// fieldsOf returns the beginnings of the spec and the status, without the conditions, which have their own card.
func fieldsOf(obj *unstructured.Unstructured) (all []excerpt, _ error) {
	for _, title := range []string{"Spec", "Status"} {
		values, _ := obj.Object[strings.ToLower(title)].(map[string]any)
		values = maps.Clone(values)
		if title == "Status" {
			delete(values, "conditions")
		}
		if len(values) == 0 {
			continue
		}
		lines, err := yamlLines(values)
		if err != nil {
			return nil, err
		}
		f := excerpt{Title: title, Lines: lines[:min(len(lines), summaryLines)], More: len(lines) > summaryLines}
		for i := range f.Lines {
			f.Lines[i].Rest = truncate(f.Lines[i].Rest, maxCellBytes)
		}
		all = append(all, f)
	}
	return all, nil
}

// usageFacts returns the CPU and memory usage of a pod or node; nothing if the viewer cannot get it from metrics.k8s.io.
func (v *viewer) usageFacts(ctx context.Context, r *resource, o *objectPage) []fact {
	type measured struct {
		Usage map[corev1.ResourceName]string
	}
	var metrics struct {
		measured
		Containers []measured
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	source := resource{Group: "metrics.k8s.io", Version: "v1beta1", Plural: r.Plural, Namespaced: r.Namespaced}
	if v.get(ctx, source.path(o.Namespace, o.Name), &metrics) != nil {
		return nil
	}
	var cores, memory float64
	for _, m := range append(metrics.Containers, metrics.measured) {
		cores += parseQuantity(m.Usage[corev1.ResourceCPU])
		memory += parseQuantity(m.Usage[corev1.ResourceMemory])
	}
	return []fact{{Name: "CPU", Value: fmt.Sprintf("%.3f cores", cores)}, {Name: "Memory", Value: fmt.Sprintf("%.1f MiB", memory/(1<<20))}}
}

func facts(m map[string]string) (all []fact) {
	for name, value := range m {
		all = append(all, fact{Name: name, Value: truncate(value, maxCellBytes)})
	}
	slices.SortFunc(all, func(a, b fact) int { return strings.Compare(a.Name, b.Name) })
	return all
}
