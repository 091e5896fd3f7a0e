package membership

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/wire"
	"github.com/keelson-dev/keelson/store"
)

// Object is a member in the API. It is computed for each request, and never stored.
type Object struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	Status Member `json:"status"`
}

// Type returns the kind of members.keelson.dev.
func Type() kind.Type[*Object] {
	column := func(name, typ string, cell func(Member) any) kind.Column {
		return kind.Column{Name: name, Type: typ, Cell: func(obj kind.Instance, _ time.Time) any { return cell(obj.(*Object).Status) }}
	}
	return kind.Must(kind.Describe[*Object](kind.Kind{Group: "keelson.dev", Version: "v1", Name: "Member"})).With(kind.Strategy{
		Verbs: []string{"delete", "get", "list", "watch"},
		Columns: []kind.Column{
			column("Address", "string", func(m Member) any { return m.Address }),
			column("Release", "string", func(m Member) any { return m.Release }),
			column("Voter", "boolean", func(m Member) any { return m.Voter }),
			column("Leader", "boolean", func(m Member) any { return m.Leader }),
			column("Healthy", "boolean", func(m Member) any { return m.Healthy }),
			column("Lag", "integer", func(m Member) any { return m.Lag }),
			column("Safe-To-Stop", "boolean", func(m Member) any { return m.SafeToStop }),
			column("Problem", "string", func(m Member) any { return m.Problem }),
		},
	})
}

// api is the client.Client behind members.keelson.dev.
type api struct {
	kind   *kind.Kind
	store  *store.Store
	remove func(ctx context.Context, name string) error
}

// Delegate returns the server of members.keelson.dev. The API server in front of it authenticates and authorizes.
func Delegate(s *store.Store, remove func(ctx context.Context, name string) error) (wire.Delegate, error) {
	a := &api{kind: Type().Kind(), store: s, remove: remove}
	kinds, err := kind.NewSet(a.kind)
	if err != nil {
		return wire.Delegate{}, err
	}
	handler, err := wire.New(wire.Config{
		Kinds: kinds, Client: func(authn.User) client.Client { return a }, FormBytes: -1,
		AllowAnonymous: true, Authorizer: authz.AllowAll(), // the API server in front has decided
	})
	if err != nil {
		return wire.Delegate{}, err
	}
	d := wire.Delegate{
		GroupVersion: a.kind.GroupVersionKind().GroupVersion(), Fallback: true,
		Resources: []metav1.APIResource{{Name: a.kind.Plural, SingularName: a.kind.Singular, Kind: a.kind.Name, Verbs: a.kind.Verbs}},
		Serve: func(w http.ResponseWriter, r *http.Request, user authn.User) error {
			r = r.Clone(r.Context())
			authn.SetRemote(r.Header, user) // this drops the credentials
			handler.ServeHTTP(w, r)
			return nil
		},
		Read: func(ctx context.Context, path string) ([]byte, error) {
			r, err := http.NewRequestWithContext(ctx, http.MethodGet, path, http.NoBody)
			if err != nil {
				return nil, err
			}
			w := &recorder{header: http.Header{}, code: http.StatusOK}
			if handler.ServeHTTP(w, r); w.code != http.StatusOK {
				return nil, fmt.Errorf("%s: status %d", path, w.code)
			}
			return w.Bytes(), nil
		},
	}
	d.GroupPriority, d.VersionPriority = 1, 1 // below CRDs, which keep the short name "members"
	return d, nil
}

// Do implements client.Client.
func (a *api) Do(ctx context.Context, req *client.Request) (*client.Response, error) {
	items, revision, err := a.list(ctx, req)
	switch {
	case err != nil:
		return nil, err
	case req.Verb == client.List:
		return &client.Response{Items: items, Revision: revision}, nil
	case len(items) == 0:
		return nil, apierrors.NewNotFound(a.kind.GroupResource(), req.Name)
	case req.Verb == client.Get:
		return &client.Response{Object: items[0]}, nil
	}
	switch p := req.Delete.Preconditions; {
	case p != nil && violates(items[0], p):
		err = Refusal("the precondition does not hold")
	case req.DryRun:
		err = Check(ctx, a.store, req.Name, true)
	default:
		err = a.remove(ctx, req.Name)
	}
	switch {
	case err == nil:
		return &client.Response{Object: items[0], Deleted: true}, nil
	case errors.Is(err, ErrNotFound):
		return nil, apierrors.NewNotFound(a.kind.GroupResource(), req.Name)
	case errors.As(err, new(Refusal)):
		return nil, apierrors.NewConflict(a.kind.GroupResource(), req.Name, err)
	}
	return nil, apierrors.NewServiceUnavailable(err.Error())
}

func violates(obj kind.Instance, p *metav1.Preconditions) bool {
	return (p.UID != nil && *p.UID != obj.GetUID()) || (p.ResourceVersion != nil && *p.ResourceVersion != obj.GetResourceVersion())
}

// list returns the members that a request selects.
func (a *api) list(ctx context.Context, req *client.Request) (items []kind.Instance, revision int64, err error) {
	byField, fieldErr := fields.ParseSelector(req.List.FieldSelector)
	byLabel, labelErr := labels.Parse(req.List.LabelSelector)
	if err := errors.Join(fieldErr, labelErr); err != nil {
		return nil, 0, apierrors.NewBadRequest(err.Error())
	}
	if slices.ContainsFunc(byField.Requirements(), func(r fields.Requirement) bool { return r.Field != metav1.ObjectNameField }) {
		return nil, 0, apierrors.NewBadRequest(fmt.Sprintf("field selector %q: members can be selected only by %s", byField, metav1.ObjectNameField))
	}
	members, err := List(ctx, a.store)
	if err != nil {
		return nil, 0, apierrors.NewServiceUnavailable(err.Error())
	}
	at := a.store.Position()
	items = []kind.Instance{}
	for _, m := range members {
		otherName := req.Name != "" && req.Name != m.Name
		if otherName || !byField.Matches(fields.Set{metav1.ObjectNameField: m.Name}) || !byLabel.Matches(labels.Set{}) {
			continue
		}
		obj := &Object{Status: m, ObjectMeta: metav1.ObjectMeta{
			Name: m.Name, UID: types.UID(fmt.Sprintf("%016x-%016x", at.ClusterID, store.MemberID(m.Name))), ResourceVersion: strconv.FormatInt(at.Revision, 10),
		}}
		a.kind.Stamp(obj)
		items = append(items, obj)
	}
	return items, at.Revision, nil
}

// recorder is an http.ResponseWriter in memory.
type recorder struct {
	bytes.Buffer
	header http.Header
	code   int
}

func (r *recorder) Header() http.Header  { return r.header }
func (r *recorder) WriteHeader(code int) { r.code = code }
