package command

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/watch"
	kjson "sigs.k8s.io/json"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

type object = unstructured.Unstructured

// query selects objects of one resource, by name or by selectors.
type query struct {
	resource       apiResource
	namespace      string // empty for all namespaces, and for a cluster-scoped resource
	name           string
	labels, fields string
	table          bool // the rows have cells, and their objects only metadata
	wholeRows      bool // the objects of a table have all fields
}

func (q query) String() string { return q.resource.typeName() + "/" + printable(q.name) }

// only returns the query for one of q's objects.
func (q query) only(obj *object) query {
	return query{resource: q.resource, namespace: obj.GetNamespace(), name: obj.GetName()}
}

func (q query) request(verb client.Verb) *client.Request {
	return &client.Request{Verb: verb, Kind: q.resource.Kind, Namespace: q.namespace, Name: q.name}
}

func (q query) accept() string {
	if q.table {
		return "application/json;as=Table;v=v1;g=meta.k8s.io"
	}
	return "application/json"
}

// includeObject returns the parameter of that name, or "" for its default.
func (q query) includeObject() string {
	if q.table && q.wholeRows {
		return string(metav1.IncludeObject)
	}
	return ""
}

func (q query) collectionPath() string {
	path := "/apis/" + q.resource.APIVersion()
	if q.resource.Group == "" {
		path = "/api/" + q.resource.Version
	}
	if q.namespace != "" {
		path += "/namespaces/" + url.PathEscape(q.namespace)
	}
	return path + "/" + q.resource.Plural
}

// listPath returns the path of a list or a watch.
func (q query) listPath(parameters url.Values) string {
	if q.name != "" {
		q.fields = fields.OneTermEqualSelector("metadata.name", q.name).String()
	}
	parameters.Set("labelSelector", q.labels)
	parameters.Set("fieldSelector", q.fields)
	parameters.Set("includeObject", q.includeObject())
	maps.DeleteFunc(parameters, func(_ string, values []string) bool { return values[0] == "" })
	return q.collectionPath() + "?" + parameters.Encode()
}

// result is the response to a query, or a change of it.
type result struct {
	Metadata metav1.ListMeta                `json:"metadata"`
	Columns  []metav1.TableColumnDefinition `json:"columnDefinitions"`
	Rows     []row                          `json:"rows"`
	Items    []map[string]any               `json:"items"` // list moves them to Rows
}

type row struct {
	Cells   []any   `json:"cells"`
	Object  *object `json:"object"`
	deleted bool
}

// fetch returns what a query selects. It is an error if a named object does not exist.
func (r *remote) fetch(ctx context.Context, q query) (result, error) {
	switch {
	case q.name == "":
		return r.list(ctx, q)
	case q.table:
		var table result
		path := q.collectionPath() + "/" + url.PathEscape(q.name)
		if q.wholeRows {
			path += "?includeObject=" + q.includeObject()
		}
		err := r.read(ctx, q.accept(), path, &table)
		return table, err
	}
	obj, err := r.do(ctx, q.request(client.Get))
	if err != nil {
		return result{}, err
	}
	return result{Rows: []row{{Object: obj}}}, nil
}

// list reads all pages. If their revision expires meanwhile, it starts over with a single page, which cannot expire.
func (r *remote) list(ctx context.Context, q query) (result, error) {
	var all result
	for limit := "500"; ; {
		var page result
		err := r.read(ctx, q.accept(), q.listPath(url.Values{"limit": {limit}, "continue": {all.Metadata.Continue}}), &page)
		if apierrors.IsResourceExpired(err) && all.Metadata.Continue != "" {
			all, limit = result{}, ""
			continue
		}
		if err != nil {
			return result{}, err
		}
		for _, item := range page.Items {
			obj := &object{Object: item}
			obj.SetGroupVersionKind(q.resource.GroupVersionKind()) // the items of built-in kinds lack it
			page.Rows = append(page.Rows, row{Object: obj})
		}
		all = result{Metadata: page.Metadata, Columns: page.Columns, Rows: append(all.Rows, page.Rows...)}
		if all.Metadata.Continue == "" {
			return all, nil
		}
	}
}

// follow calls handle with what a query selects, and then with each change, until it reports that it is done. When the watch ends,
// as after a restart of the server or the expiry of its revision, follow lists again and reports the difference.
func (r *remote) follow(ctx context.Context, q query, handle func(result) (done bool)) error {
	known := map[types.UID]row{}
	for interrupted := false; ; {
		current, err := r.list(ctx, q)
		if err == nil {
			interrupted = false
			current.Rows = difference(known, current.Rows)
			report := func(changes result) bool {
				remember(known, changes.Rows)
				changes.Columns = current.Columns // only the first event of a watch has them
				return handle(changes)
			}
			if report(current) {
				return nil
			}
			err = r.watch(ctx, q, current.Metadata.ResourceVersion, report)
		}
		switch {
		case err == nil || !isTransient(err):
			return err
		case ctx.Err() != nil:
			return ctx.Err()
		case !interrupted && !errors.Is(err, io.EOF): // the server ends every watch after a while
			interrupted = true
			r.note("the watch was interrupted, and will be resumed: %v", err)
		}
		if !rungroup.Sleep(ctx, time.Second) {
			return ctx.Err()
		}
	}
}

// watch returns nil only if handle reports that it is done.
func (r *remote) watch(ctx context.Context, q query, revision string, handle func(result) (done bool)) error {
	body, err := r.openAs(ctx, q.accept(), http.MethodGet, q.listPath(url.Values{"watch": {"true"}, "resourceVersion": {revision}}), nil)
	if err != nil {
		return err
	}
	defer body.Close()
	for events := json.NewDecoder(body); ; {
		var event struct {
			Type   watch.EventType
			Object json.RawMessage
		}
		if err := events.Decode(&event); err != nil {
			return err
		}
		var change result
		switch {
		case event.Type == watch.Error:
			failure := &apierrors.StatusError{}
			return cmp.Or(json.Unmarshal(event.Object, &failure.ErrStatus), error(failure))
		case q.table:
			err = kjson.UnmarshalCaseSensitivePreserveInts(event.Object, &change)
		default:
			change.Rows = []row{{Object: &object{}}}
			err = change.Rows[0].Object.UnmarshalJSON(event.Object)
		}
		if err != nil {
			return err
		}
		for i := range change.Rows {
			change.Rows[i].deleted = event.Type == watch.Deleted
		}
		if handle(change) {
			return nil
		}
	}
}

func isTransient(err error) bool {
	if status, ok := errors.AsType[*apierrors.StatusError](err); ok {
		code := status.ErrStatus.Code
		return code == http.StatusGone || code == http.StatusTooManyRequests || code >= http.StatusInternalServerError
	}
	_, otherCluster := errors.AsType[*tls.CertificateVerificationError](err)
	return !otherCluster
}

func remember(known map[types.UID]row, changes []row) {
	for _, change := range changes {
		known[change.Object.GetUID()] = change
		if change.deleted {
			delete(known, change.Object.GetUID())
		}
	}
}

// difference returns the changes that lead from known to current, beginning with the deletions.
func difference(known map[types.UID]row, current []row) []row {
	gone := maps.Clone(known)
	var changed, deleted []row
	for _, now := range current {
		uid := now.Object.GetUID()
		if before, ok := known[uid]; !ok || before.Object.GetResourceVersion() != now.Object.GetResourceVersion() {
			changed = append(changed, now)
		}
		delete(gone, uid)
	}
	for _, last := range gone {
		last.deleted = true
		deleted = append(deleted, last)
	}
	slices.SortFunc(deleted, func(a, b row) int { return strings.Compare(a.Object.GetName(), b.Object.GetName()) })
	return append(deleted, changed...)
}
