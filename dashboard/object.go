package dashboard

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/yaml"
)

// maxHighlightedLines is the length of YAML above which it is shown as plain text, to keep the page small.
const maxHighlightedLines = 5000

// objectPage is one tab of an object.
type objectPage struct {
	Namespace, Name string
	Tab             string
	Tabs            []string
	Health          health

	Summary *summary
	YAML    []yamlLine
	Events  []event
	Logs    *logs
	Owners  *ownerTree
	History []version

	object *unstructured.Unstructured // without Secret values
}

type summary struct {
	Facts               []fact
	Labels, Annotations []fact
	Conditions          []conditionRow
	Containers          []container
	Deleted             time.Time
	Finalizers          []string
	Warnings            []event
	Why                 why
	Pods                string // link to the pods of a node
}

type fact struct{ Name, Value, Link string }

type conditionRow struct {
	condition
	Since time.Time
}

type container struct {
	Name, Image string
	Restarts    int32
	Health      health
}

type yamlLine struct{ Indent, Key, Rest string }

func (v *viewer) fillObject(ctx context.Context, p *page) (err error) {
	r := p.Resource
	o := &objectPage{Name: p.Param("object"), Tab: cmp.Or(p.Param("tab"), "Summary"), Tabs: []string{"Summary", "YAML", "Events", "Logs", "Owners", "History"}}
	if r.Namespaced {
		if o.Namespace, o.Name, _ = strings.Cut(o.Name, "/"); o.Namespace == "" || o.Name == "" {
			return apierrors.NewBadRequest(fmt.Sprintf("object %q: want NAMESPACE/NAME", p.Param("object")))
		}
	}
	if err := checkNames(o.Namespace, o.Name); err != nil {
		return err
	}
	o.Tabs = slices.DeleteFunc(o.Tabs, func(tab string) bool { return tab == "Logs" && !r.has("log") })
	p.Title, p.Object = o.Name, o
	if !slices.Contains(o.Tabs, o.Tab) {
		return apierrors.NewBadRequest(fmt.Sprintf("tab %q: want one of %s", o.Tab, strings.Join(o.Tabs, ", ")))
	}
	path := r.path(o.Namespace, o.Name)
	row, rowErr := v.readTable(ctx, path+"?includeObject=Object")
	if rowErr == nil && len(row.rows) == 1 {
		o.Health = row.rows[0].health
	}
	if o.Tab == "History" { // which a deleted object has too
		o.History, err = v.history(ctx, r, path)
		return err
	}
	if o.object, err = v.object(ctx, r, path); err != nil {
		return err
	}
	switch o.Tab {
	case "Summary":
		o.Summary, err = v.summary(ctx, p, o, row)
	case "YAML":
		o.YAML, err = yamlLines(o.object)
	case "Events":
		o.Events, err = v.eventsOf(ctx, p, o)
	case "Logs":
		o.Logs, err = v.logs(ctx, p, o)
	case "Owners":
		o.Owners, err = v.ownerTree(ctx, p, o)
	}
	return err
}

// object reads an object, without its managed fields and Secret values.
func (v *viewer) object(ctx context.Context, r *resource, path string) (*unstructured.Unstructured, error) {
	obj := &unstructured.Unstructured{}
	if err := v.get(ctx, path, &obj.Object); err != nil {
		return nil, err
	}
	obj.SetManagedFields(nil)
	newRedactor().redact(obj.Object, r.Name() == "secrets")
	return obj, nil
}

// convert copies the fields of obj that fit into a struct.
func convert(obj *unstructured.Unstructured, into any) error {
	data, err := json.Marshal(obj.Object)
	if err != nil {
		return err
	}
	return decodeLeniently(json.NewDecoder(bytes.NewReader(data)), into)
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
	var generic struct {
		Status struct{ Conditions []condition }
	}
	if err := convert(obj, &generic); err != nil {
		return nil, err
	}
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
	case "nodes":
		s.Pods = p.Link("kind", "pods", "q", "node:"+o.Name)
	}
	if name := p.Resource.Name(); name == "pods" || name == "nodes" {
		s.Facts = append(s.Facts, v.usageFacts(ctx, p.Resource, o)...)
	}
	if o.Health.Tone != good {
		events, _ := v.eventsOf(ctx, p, o) // the Events tab reports the error
		events = slices.DeleteFunc(events, func(e event) bool { return e.Type != corev1.EventTypeWarning })
		s.Warnings = events[:min(len(events), 3)]
	}
	s.Why = v.why(ctx, p, o)
	return s, nil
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

// containersOf returns a pod's containers, followed by its init and ephemeral containers.
func containersOf(pod *corev1.Pod) (all []container) {
	for _, c := range slices.Concat(pod.Spec.Containers, pod.Spec.InitContainers) {
		all = append(all, container{Name: c.Name, Image: c.Image})
	}
	for _, c := range pod.Spec.EphemeralContainers {
		all = append(all, container{Name: c.Name, Image: c.Image})
	}
	statuses := slices.Concat(pod.Status.ContainerStatuses, pod.Status.InitContainerStatuses, pod.Status.EphemeralContainerStatuses)
	for i := range all {
		c := &all[i]
		c.Health.State = "Not started"
		for _, status := range statuses {
			if status.Name == c.Name {
				c.Restarts, c.Health = status.RestartCount, containerHealth(&status)
			}
		}
	}
	return all
}

func containerHealth(status *corev1.ContainerStatus) health {
	switch waiting, ended := status.State.Waiting, status.State.Terminated; {
	case waiting != nil:
		return health{max(warning, wordTone(waiting.Reason)), cmp.Or(waiting.Reason, "Waiting"), waiting.Message}
	case ended != nil && ended.ExitCode == 0:
		return health{good, "Completed", ended.Message}
	case ended != nil:
		return health{bad, cmp.Or(ended.Reason, "Error"), strings.TrimSpace(fmt.Sprintf("Exit code %d. %s", ended.ExitCode, ended.Message))}
	case !status.Ready:
		return health{warning, "Running", "The container is not ready."}
	}
	return health{Tone: good, State: "Running"}
}

func yamlLines(obj *unstructured.Unstructured) ([]yamlLine, error) {
	data, err := yaml.Marshal(obj.Object)
	if err != nil {
		return nil, err
	}
	if bytes.Count(data, []byte("\n")) > maxHighlightedLines {
		return []yamlLine{{Rest: string(data)}}, nil
	}
	key := regexp.MustCompile(`^([ -]*)([\w./-]+)(:(?: .*)?)$`)
	var lines []yamlLine
	for text := range strings.SplitSeq(strings.TrimSuffix(string(data), "\n"), "\n") {
		if parts := key.FindStringSubmatch(text); parts != nil {
			lines = append(lines, yamlLine{parts[1], parts[2], parts[3]})
		} else {
			lines = append(lines, yamlLine{Rest: text})
		}
	}
	return lines, nil
}
