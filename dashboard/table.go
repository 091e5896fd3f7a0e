package dashboard

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

const mediaTable = mediaJSON + ";as=Table;g=meta.k8s.io;v=v1"

// table is a Table response, reduced to what pages show. It is immutable once it has been returned.
type table struct {
	columns  []metav1.TableColumnDefinition
	rows     []*row // by namespace and name
	revision int64  // zero if the resource version is not a number
	listed   time.Time
}

// row has no annotations and no data, so a search cannot reveal anything about the values of a Secret.
type row struct {
	namespace, name string
	uid             types.UID
	created         time.Time
	labels          []string // each as key=value
	owners          []types.UID
	cells           []string
	health          health

	allocatable map[corev1.ResourceName]string // of a node
	event       *event
}

// wireRow is a row of a Table response. Its object is either whole or only metadata.
type wireRow struct {
	Cells  []any `json:"cells"`
	Object struct {
		Metadata struct {
			Namespace, Name, ResourceVersion     string
			UID                                  types.UID
			CreationTimestamp, DeletionTimestamp string
			Labels                               map[string]string
			OwnerReferences                      []struct{ UID types.UID }
		}
		Status struct {
			Conditions  []condition
			Allocatable map[corev1.ResourceName]string
		}
		wireEvent
	} `json:"object"`
}

// tablePath returns the request for a resource's table. Whole objects are requested where the cells do not say enough, except
// for kinds whose objects are numerous or large.
func tablePath(r *resource, namespace string) string {
	name := r.Name()
	if name == "events" || (r.custom() || r.has("status")) && name != "pods" && r.Group != "apiextensions.k8s.io" {
		return r.path(namespace, "") + "?includeObject=Object"
	}
	return r.path(namespace, "") + "?includeObject=Metadata"
}

// readTable decodes one row at a time, since the response for a large cluster has tens of megabytes.
func (v *viewer) readTable(ctx context.Context, path string) (*table, error) {
	body, err := v.open(ctx, path, mediaTable)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	t := &table{listed: time.Now()}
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
		var w wireRow
		if err := decodeLeniently(d, &w); err != nil {
			return err
		}
		t.rows = append(t.rows, t.newRow(&w))
	}
	_, err := d.Token()
	return err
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
	}
	for i, cell := range w.Cells[:min(len(w.Cells), len(r.cells))] {
		if text, ok := cell.(string); ok {
			r.cells[i] = text
		} else if cell != nil {
			r.cells[i] = fmt.Sprint(cell)
		}
	}
	for key, value := range meta.Labels {
		r.labels = append(r.labels, key+"="+value)
	}
	for _, owner := range meta.OwnerReferences {
		r.owners = append(r.owners, owner.UID)
	}
	r.health = assess(func(column string) string { return t.cell(r, column) }, w.Object.Status.Conditions, meta.DeletionTimestamp != "")
	return r
}

// column returns the index of a column, or -1.
func (t *table) column(name string) int {
	for i := range t.columns {
		if strings.EqualFold(t.columns[i].Name, name) {
			return i
		}
	}
	return -1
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
	revision, err := strconv.ParseInt(resourceVersion, 10, 64)
	if err != nil {
		return 0
	}
	return revision
}
