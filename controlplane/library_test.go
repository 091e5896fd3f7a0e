package controlplane_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/packed"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/store"
)

// The version v2 of a Book renames Name, and adds Pages.
type (
	bookSpecV1 struct {
		Name string `json:"name"`
	}
	bookSpecV2 struct {
		Title string `json:"title"`
		Pages int    `json:"pages,omitempty"`
	}
	bookV1 = kind.Object[bookSpecV1, agent.UnitStatus]
	bookV2 = kind.Object[bookSpecV2, agent.UnitStatus]
)

var (
	booksV1 = kind.Must(kind.Define[bookSpecV1, agent.UnitStatus]("example.com/v1", "Book"))
	booksV2 = kind.Must(kind.Define[bookSpecV2, agent.UnitStatus]("example.com/v2", "Book"))

	// The kinds of an application's releases.
	onlyV1   = []*kind.Kind{booksV1.Kind()}
	storesV1 = []*kind.Kind{booksV1.Kind(), booksV2.Version(kind.Conversions(booksV1, bookToV1, bookToV2)).Kind()}
	storesV2 = []*kind.Kind{booksV2.Kind(), booksV1.Version(kind.Conversions(booksV2, bookToV2, bookToV1)).Kind()}
	onlyV2   = []*kind.Kind{booksV2.Kind()}
)

func bookToV2(b *bookV1) (*bookV2, error) {
	return &bookV2{ObjectMeta: b.ObjectMeta, Spec: bookSpecV2{Title: b.Spec.Name}, Status: b.Status}, nil
}

func bookToV1(b *bookV2) (*bookV1, error) {
	return &bookV1{ObjectMeta: b.ObjectMeta, Spec: bookSpecV1{Name: b.Spec.Title}, Status: b.Status}, nil
}

// library is a fleet whose members run different releases of an application.
type library struct {
	*fleet
	kinds     map[string][]*kind.Kind // by host
	configure func(host string, cfg *controlplane.Config)
}

func withLibrary(t *testing.T, test func(*testing.T, *library)) {
	synctest.Test(t, func(t *testing.T) {
		l := &library{fleet: newFleet(t), kinds: map[string][]*kind.Kind{}, configure: func(string, *controlplane.Config) {}}
		l.adjust = func(host string, cfg *controlplane.Config) {
			cfg.Kinds, cfg.APIs = l.kinds[host], nil
			l.configure(host, cfg)
		}
		test(t, l)
	})
}

func (l *library) found(kinds []*kind.Kind) {
	l.kinds = map[string][]*kind.Kind{first: kinds, "b": kinds, "c": kinds}
	l.startThree()
}

// replace starts a host with another release, and does not wait until it is ready.
func (l *library) replace(host string, kinds []*kind.Kind) *plane {
	if p := l.planes[host]; p != nil {
		require.NoError(l.t, p.stop())
	}
	l.kinds[host] = kinds
	return l.start(host, controlplane.JoinConfig{})
}

// deploy is replace for each host in turn, and waits until the others know of it.
func (l *library) deploy(kinds []*kind.Kind, hosts ...string) {
	l.t.Helper()
	for _, host := range hosts {
		require.NoError(l.t, l.replace(host, kinds).ready())
		time.Sleep(5 * time.Second)
	}
}

func (l *library) createV1(name string) {
	l.t.Helper()
	book := &bookV1{Namespace: "default", Name: name, Spec: bookSpecV1{Name: name}}
	_, err := client.For(l.planes[first].Client(), booksV1).Create(l.t.Context(), book)
	require.NoError(l.t, err)
}

func (l *library) createV2(host, name string, pages int) error {
	book := &bookV2{Namespace: "default", Name: name, Spec: bookSpecV2{Title: name, Pages: pages}}
	_, err := client.For(l.planes[host].Client(), booksV2).Create(l.t.Context(), book)
	return err
}

// requireStored checks all books in the store, which are given as name=version, in order.
func (l *library) requireStored(host, want string) {
	l.t.Helper()
	s, err := l.planes[host].Store(l.t.Context())
	require.NoError(l.t, err)
	prefix := []byte("/registry/example.com/books/")
	found, err := s.Range(l.t.Context(), store.RangeRequest{Key: prefix, End: store.PrefixEnd(prefix)})
	require.NoError(l.t, err)
	var got []string
	for _, kv := range found.KVs {
		data, err := packed.Open(nil, kv.Value)
		require.NoError(l.t, err)
		var book metav1.PartialObjectMetadata
		require.NoError(l.t, json.Unmarshal(data, &book))
		got = append(got, book.Name+"="+book.GroupVersionKind().Version)
	}
	require.Equal(l.t, want, strings.Join(got, " "))
}

func requireBooksV1(t *testing.T, c client.Client, want ...string) {
	t.Helper()
	page, err := client.For(c, booksV1).List(t.Context())
	require.NoError(t, err)
	var got []string
	for _, book := range page.Items {
		got = append(got, book.Spec.Name)
	}
	require.Equal(t, want, got)
}

// migrate calls Migrate in the background, as an application does at each start.
func (l *library) migrate(host string) <-chan error {
	done, p := make(chan error, 1), l.planes[host]
	go func() {
		_, err := p.Migrate(l.t.Context(), booksV2.Kind())
		done <- err
	}()
	return done
}

func (l *library) get(host, path string) (int, string) {
	r, w := httptest.NewRequestWithContext(l.t.Context(), http.MethodGet, path, nil), httptest.NewRecorder()
	l.planes[host].HandlerFor(authn.System("admin")).ServeHTTP(w, r)
	return w.Code, w.Body.String()
}
