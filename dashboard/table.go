package dashboard

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

const mediaTable = mediaJSON + ";as=Table;g=meta.k8s.io;v=v1"

// table is a Table response, reduced to what pages show. It is immutable once it has been returned.
type table struct {
	columns  []metav1.TableColumnDefinition
	rows     []*row // by namespace and name
	revision int64  // zero if the resource version is not a number
	listed   time.Time
	check    *HealthCheck // the application's; may be nil
}

// row has no annotations and no data, so a search cannot reveal anything about the values of a Secret.
type row struct {
	namespace, name string
	uid             types.UID
	created         time.Time
	revision        int64    // of its last write
	labels          []string // each as key=value
	owners          []types.UID
	cells           []string
	health          health
	checked         health             // the result of the application's check
	problems        []adminapi.Problem // failures and warnings; nil in the cache

	draining    bool // it is an agent that takes no new units
	changing    bool // it is not ready only because it is being rolled out or scaled
	waiting     bool // it is a unit without an agent
	failed      bool // it is a unit or a Job that has ended with a failure
	selects     bool // it is a Service that selects pods
	serves      bool // it is an EndpointSlice with a ready endpoint
	rollout     *rollout
	whereabouts *whereabouts                   // of a unit
	allocatable map[corev1.ResourceName]string // of a node
	machine     string                         // is the same for nodes that share a machine; may be empty
	event       *event
}

// troubled reports whether the overview lists the object. Others may be amber or red too, as while they start.
func (r *row) troubled() bool { return len(r.problems) > 0 || r.checked.unhealthy() }

// wireRow is a row of a Table response. Its object is either whole or only metadata.
type wireRow struct {
	Cells  []any
	Object wireObject
}

type wireObject struct {
	APIVersion, Kind string
	Metadata         struct {
		Namespace, Name, ResourceVersion     string
		UID                                  types.UID
		Generation                           int64
		CreationTimestamp, DeletionTimestamp string
		Labels                               map[string]string
		Finalizers                           []string
		OwnerReferences                      []struct{ UID types.UID }
	}
	Spec      wireSpec
	Status    wireStatus
	Endpoints []wireEndpoint
	wireEvent
}

// tablePath returns the request for a resource's table. Whole objects are requested where the cells do not say enough, except
// for kinds whose objects are numerous or large.
func tablePath(r *resource, namespace string) string { return r.path(namespace, "") + tableQuery(r) }

func tableQuery(r *resource) string {
	name := r.Name()
	hasStatus := (r.custom() || r.has("status")) && name != "pods" && r.Group != "apiextensions.k8s.io"
	needsObject := hasStatus || name == "events" || name == slicesResource || r.check != nil
	if needsObject {
		return "?includeObject=Object"
	}
	return "?includeObject=Metadata"
}

// readTable decodes one row at a time, since the response for a large cluster has tens of megabytes. check may be nil.
func (v *viewer) readTable(ctx context.Context, path string, check *HealthCheck) (*table, error) {
	body, err := v.open(ctx, path, mediaTable)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	t := &table{listed: time.Now(), check: check}
	if err := t.decode(json.NewDecoder(bufio.NewReaderSize(body, 64<<10))); err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	slices.SortFunc(t.rows, compareNames)
	return t, nil
}

func (t *table) decode(d *json.Decoder) error {
	d.UseNumber()
	if _, err := d.Token(); err != nil {
		return err
	}
	for d.More() {
		key, err := d.Token()
		if err != nil {
			return err
		}
		switch key {
		case "metadata":
			var meta metav1.ListMeta
			err = d.Decode(&meta)
			t.revision = parseRevision(meta.ResourceVersion)
		case "columnDefinitions":
			err = d.Decode(&t.columns)
		case "rows":
			err = t.decodeRows(d)
		default:
			err = d.Decode(&json.RawMessage{})
		}
		if err != nil {
			return err
		}
	}
	_, err := d.Token()
	return err
}

func (t *table) decodeRows(d *json.Decoder) error {
	if start, err := d.Token(); err != nil || start == nil {
		return err
	}
	for d.More() {
		r, err := t.decodeRow(d)
		if err != nil {
			return err
		}
		t.rows = append(t.rows, r)
	}
	_, err := d.Token()
	return err
}

// decodeRow reads the next row.
func (t *table) decodeRow(d *json.Decoder) (*row, error) {
	var w wireRow
	var whole struct{ Object json.RawMessage }
	if t.check != nil {
		var raw json.RawMessage
		if err := d.Decode(&raw); err != nil {
			return nil, err
		}
		if err := json.Unmarshal(raw, &whole); err != nil {
			return nil, err
		}
		d = newDecoder(raw)
	}
	if err := decodeLeniently(d, &w); err != nil {
		return nil, err
	}
	r, o := t.newRow(&w), &w.Object
	switch {
	case t.check != nil:
		r.checked = t.check.judge(whole.Object)
		r.health = r.checked
	case o.isArray():
		r.health = o.Status.arrayHealth()
	case o.Status.isUnit():
		r.health = o.Status.unitHealth()
	case o.Status.isReadySet():
		r.health = health{Tone: good, State: "Ready"}.worse(assess(func(string) string { return "" }, o.Status.Conditions))
	default:
		r.health = assess(func(column string) string { return t.cell(r, column) }, o.Status.Conditions).worse(r.rollout.health())
		if change := o.Status.change(); change.Tone == warning && r.health.Tone != good {
			if r.changing = true; r.health.Tone != warning { // which has the more exact state
				r.health = change
			}
		}
	}
	if doubts := o.doubts(); doubts.Tone == bad {
		r.health = doubts
	} else {
		r.health = r.health.worse(doubts)
	}
	labels := o.Metadata.Labels
	r.draining = labels[agentapi.DrainingLabel] == "true" || labels[agentapi.EvacuateLabel] == "true" || t.cell(r, "Draining") == "true"
	if r.draining && r.health.Tone == good && isAgent(r) {
		r.health = health{State: "Draining"}
	}
	if labels[agentapi.EvacuateLabel] == "true" && labels[agentapi.ReadyLabel] == "false" { // its problem begins after some minutes
		r.health = health{Tone: warning, State: "Drained, not ready"}
	}
	if labels[agentapi.CordonLabel] == "true" && isAgent(r) {
		if r.draining = true; r.health.Tone == good {
			r.health = health{State: "Cordoned"}
		}
	}
	return r, nil
}

func newDecoder(data []byte) *json.Decoder {
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	return d
}

// decodeLeniently skips fields of an unexpected type: a custom kind may use any name for anything.
func decodeLeniently(d *json.Decoder, into any) error {
	err := d.Decode(into)
	if _, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return nil
	}
	return err
}

func (t *table) newRow(w *wireRow) *row {
	meta := &w.Object.Metadata
	r := &row{
		namespace: meta.Namespace, name: meta.Name, uid: meta.UID, created: parseTime(meta.CreationTimestamp),
		cells: make([]string, len(t.columns)), allocatable: w.Object.Status.Allocatable, event: w.Object.event(),
		waiting: w.Object.Status.queued(), rollout: rolloutOf(&w.Object),
		failed: w.Object.Status.hasFailed(), whereabouts: w.Object.Status.whereabouts(), revision: parseRevision(meta.ResourceVersion),
		selects: len(w.Object.Spec.Selector) > 0 && w.Object.Spec.Type != string(corev1.ServiceTypeExternalName),
		serves:  slices.ContainsFunc(w.Object.Endpoints, wireEndpoint.ready),
	}
	for i, cell := range w.Cells[:min(len(w.Cells), len(r.cells))] {
		if text, ok := cell.(string); ok {
			r.cells[i] = text
		} else if cell != nil {
			r.cells[i] = fmt.Sprint(cell)
		}
	}
	if boot := w.Object.Status.NodeInfo.BootID; boot != "" { // for nodes with an embedded runtime, the ID of their process
		r.machine = fmt.Sprint(boot, " ", t.cell(r, "Internal-IP"), " ", r.allocatable[corev1.ResourceMemory])
	}
	for key, value := range meta.Labels {
		r.labels = append(r.labels, key+"="+value)
	}
	for _, owner := range meta.OwnerReferences {
		r.owners = append(r.owners, owner.UID)
	}
	return r
}

// column returns the index of a column, or -1.
func (t *table) column(name string) int {
	return slices.IndexFunc(t.columns, func(c metav1.TableColumnDefinition) bool { return strings.EqualFold(c.Name, name) })
}

// cell returns a row's text in a column, or "" if there is no such column.
func (t *table) cell(r *row, column string) string {
	if i := t.column(column); i >= 0 {
		return r.cells[i]
	}
	return ""
}

// instant returns the time whose age a cell shows, if it is known. The cell's own text is as old as the row.
func (t *table) instant(r *row, column int) time.Time {
	switch name := t.columns[column].Name; {
	case name == "Age":
		return r.created
	case name == "Last Seen" && r.event != nil:
		return r.event.Last
	}
	return time.Time{}
}

func compareNames(a, b *row) int {
	return cmp.Or(strings.Compare(a.namespace, b.namespace), strings.Compare(a.name, b.name))
}

func parseRevision(resourceVersion string) int64 {
	revision, _ := client.ParseRevision(resourceVersion) // 0 if it is opaque
	return revision
}
