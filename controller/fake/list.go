package fake

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/selection"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// index is the input of WithIndex or AddIndex.
type index struct {
	obj     runtime.Object
	field   string
	extract client.IndexerFunc
}

type indexKey struct {
	gvk   schema.GroupVersionKind
	field string
}

func (c *fakeClient) addIndex(i index) error {
	gvk, err := c.GroupVersionKindFor(i.obj)
	if err != nil {
		return err
	}
	if i.extract == nil {
		return fmt.Errorf("the index %q of %s has no function", i.field, gvk.Kind)
	}
	if _, exists := c.indexes.LoadOrStore(indexKey{gvk: gvk, field: i.field}, i.extract); exists {
		return fmt.Errorf("indexer conflict: %s has an index %q already", gvk.Kind, i.field)
	}
	return nil
}

// noContinue is the token of a list that an index has selected and a limit has cut short, as with a manager's cache.
const noContinue = "continue-not-supported"

// filter is a part of a selector that a manager's cache would evaluate, and the server cannot.
type filter func(client.Object) bool

func (c *fakeClient) List(ctx context.Context, list client.ObjectList, opts ...client.ListOption) error {
	k, err := c.kindOf(list)
	if err != nil {
		return err
	}
	o := new(client.ListOptions).ApplyOptions(opts)
	if o.Continue == noContinue {
		return errors.New("continue list option is not supported by the cache")
	}
	filters, limit := c.takeFilters(k, o), int(o.Limit)
	if len(filters) > 0 {
		o.Limit = 0
	}

	response, err := receive(ctx, c.request(http.MethodGet, k, o.Namespace, o.AsListOptions()))
	if rejection, ok := errors.AsType[*apierrors.StatusError](err); ok && apierrors.IsBadRequest(err) && o.FieldSelector != nil {
		rejection.ErrStatus.Message += " (if the manager's cache has an index for it, pass that to the fake builder's WithIndex)"
	}
	if err != nil {
		return err
	}
	items, err := c.decodeList(k, response, list)
	if err != nil {
		return err
	}

	for _, matches := range filters {
		items = slices.DeleteFunc(items, func(item runtime.Object) bool { return !matches(item.(client.Object)) })
	}
	if limit > 0 && len(items) > limit {
		items = items[:limit]
		list.SetContinue(noContinue)
	}
	return meta.SetList(list, items)
}

// takeFilters removes from the options what the server cannot select by.
func (c *fakeClient) takeFilters(k *kind.Kind, o *client.ListOptions) []filter {
	var filters []filter
	if selector := o.LabelSelector; selector != nil {
		// A selector has no text if it matches nothing, and an invalid one if it was built from invalid values.
		if parsed, err := labels.Parse(selector.String()); err != nil || parsed.Empty() != selector.Empty() {
			filters = append(filters, func(obj client.Object) bool { return selector.Matches(labels.Set(obj.GetLabels())) })
			o.LabelSelector = nil
		}
	}
	if o.FieldSelector == nil {
		return filters
	}

	var rest []fields.Selector
	for _, term := range o.FieldSelector.Requirements() {
		extract, indexed := c.indexes.Load(indexKey{gvk: k.GroupVersionKind(), field: term.Field})
		switch {
		case term.Operator == selection.NotEquals:
			rest = append(rest, fields.OneTermNotEqualSelector(term.Field, term.Value))
		case indexed:
			values := extract.(client.IndexerFunc)
			filters = append(filters, func(obj client.Object) bool { return slices.Contains(values(obj), term.Value) })
		default:
			rest = append(rest, fields.OneTermEqualSelector(term.Field, term.Value))
		}
	}
	o.FieldSelector = fields.AndSelectors(rest...)
	return filters
}

// decodeList fills a list from the server's response, and returns its items.
func (c *fakeClient) decodeList(k *kind.Kind, response *unstructured.Unstructured, list client.ObjectList) ([]runtime.Object, error) {
	items, _ := response.Object["items"].([]any)
	for _, item := range items {
		u := &unstructured.Unstructured{Object: item.(map[string]any)}
		u.SetGroupVersionKind(k.GroupVersionKind()) // The items of built-in kinds have none.
		c.present(u, list)
	}
	if !isTyped(list) {
		response.SetGroupVersionKind(list.GetObjectKind().GroupVersionKind())
	}
	c.present(response, list)

	if err := decode(response.Object, list); err != nil {
		return nil, err
	}
	return meta.ExtractListWithAlloc(list)
}
