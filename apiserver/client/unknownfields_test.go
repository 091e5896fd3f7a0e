package client_test

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/internal/kubernetes/protoenvelope"
)

type (
	gadgetPart struct {
		Name   string `json:"name"`
		Weight int    `json:"weight,omitempty"`
	}
	gadgetSpec struct {
		Size   int          `json:"size"`
		Absent int          `json:"absent"`
		Paused bool         `json:"paused,omitempty"`
		Cover  *gadgetPart  `json:"cover,omitempty"`
		Parts  []gadgetPart `json:"parts,omitempty"` // only the CRD has its key
	}
	gadgetStatus struct {
		Seen       int                `json:"seen,omitempty"`
		Conditions []metav1.Condition `json:"conditions,omitempty"`
	}
	gadget = kind.Object[gadgetSpec, gadgetStatus]
)

var (
	gadgets      = kind.Must(kind.Define[gadgetSpec, gadgetStatus]("example.com/v1", "Gadget"))
	wholeGadgets = kind.Must(kind.Dynamic(kind.Kind{Group: "example.com", Version: "v1", Name: "Gadget", Namespaced: true}))
)

const (
	storedSpec = `{"cover":{"name":"c","newer":1},"newer":9007199254740993,` +
		`"parts":[{"name":"a","newer":1},{"name":"b","newer":2}],"paused":false,"size":1}`
	storedStatus = `{"conditions":[{"lastTransitionTime":"2026-01-01T00:00:00Z","message":"","newer":1,"reason":"R","status":"False",` +
		`"type":"Ready"}],"newer":1}`

	gadgetManifest = `
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: gadgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Gadget, plural: gadgets}
  versions:
  - name: v1
    served: true
    storage: true
    subresources: {status: {}}
    schema:
      openAPIV3Schema:
        type: object
        properties:
          status: {type: object, x-kubernetes-preserve-unknown-fields: true}
          spec:
            type: object
            x-kubernetes-preserve-unknown-fields: true
            properties:
              parts:
                type: array
                x-kubernetes-list-type: map
                x-kubernetes-list-map-keys: [name]
                items: {type: object, required: [name], properties: {name: {type: string}, weight: {type: integer}, newer: {type: integer}}}
---
apiVersion: example.com/v1
kind: Gadget
metadata: {name: a}
spec: ` + storedSpec
)

// overHTTPS returns a client of a handler.
func overHTTPS(t testing.TB, h http.Handler) client.Client {
	s := httptest.NewTLSServer(h)
	t.Cleanup(s.Close)
	roots := x509.NewCertPool()
	roots.AddCert(s.Certificate())
	c, err := https.New(https.Config{Server: s.URL, RootCAs: func() *x509.CertPool { return roots }})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

// withGadget runs a test for each way to reach a server that has a gadget with fields that its Go type lacks.
func withGadget(t *testing.T, test func(*testing.T, *controllertest.ControlPlane, client.Client)) {
	for _, way := range []string{"in process", "wrapped", "https"} {
		t.Run(way, func(t *testing.T) {
			cp := controllertest.New(t)
			cp.Apply(gadgetManifest)
			patchGadget(t, cp, "status", `{"status":`+storedStatus+`}`)
			c := cp.Client
			switch way {
			case "wrapped":
				c = cp.Faults.Wrap(c)
			case "https":
				c = overHTTPS(t, cp.Server.HandlerFor(authn.System("test")))
			}
			test(t, cp, c)
		})
	}
}

func patchGadget(t *testing.T, cp *controllertest.ControlPlane, subresource, patch string) {
	_, err := cp.Client.Do(t.Context(), &client.Request{
		Verb: client.Patch, Kind: wholeGadgets.Kind(), Subresource: subresource, Namespace: "default", Name: "a",
		PatchType: types.MergePatchType, PatchData: []byte(patch),
	})
	require.NoError(t, err)
}

// storedPart returns the stored spec or status as text, which no comparison rounds.
func storedPart(t *testing.T, cp *controllertest.ControlPlane, part string) string {
	data, err := json.Marshal(controllertest.Get(cp, wholeGadgets, "default", "a").Object[part])
	require.NoError(t, err)
	return string(data)
}

func TestALabelChangeLeavesTheSpecAlone(t *testing.T) {
	withGadget(t, func(t *testing.T, cp *controllertest.ControlPlane, c client.Client) {
		typed, untyped := client.For(c, gadgets), client.For(c, kind.Untyped(gadgets.Kind()))
		_, err := typed.Mutate(t.Context(), "default", "a", func(g *gadget) error { return addLabel(g, "a") })
		require.NoError(t, err)
		_, err = typed.CreateOrUpdate(t.Context(), "default", "a", func(g *gadget) error { return addLabel(g, "b") })
		require.NoError(t, err)
		_, err = untyped.Mutate(t.Context(), "default", "a", func(g kind.Instance) error { return addLabel(g, "c") })
		require.NoError(t, err)
		got, err := client.For(c, wholeGadgets).Mutate(t.Context(), "default", "a", func(g *unstructured.Unstructured) error {
			return addLabel(g, "d")
		})
		require.NoError(t, err)
		require.Len(t, got.GetLabels(), 4)
		require.Equal(t, storedSpec, storedPart(t, cp, "spec"))
		require.EqualValues(t, 1, got.GetGeneration())
	})
}

func addLabel(obj kind.Instance, key string) error {
	labels := map[string]string{key: "yes"}
	for key, value := range obj.GetLabels() {
		labels[key] = value
	}
	obj.SetLabels(labels)
	return nil
}

func TestMutateKeepsUnknownFields(t *testing.T) {
	withGadget(t, func(t *testing.T, cp *controllertest.ControlPlane, c client.Client) {
		calls := 0
		got, err := client.For(c, gadgets).Mutate(t.Context(), "default", "a", func(g *gadget) error {
			if calls++; calls == 1 {
				patchGadget(t, cp, "", `{"spec":{"meanwhile":true}}`)
			}
			g.Spec.Size, g.Spec.Cover = 2, nil
			g.Spec.Parts = []gadgetPart{{Name: "new"}, {Name: "b", Weight: 5}}
			return nil
		})
		require.NoError(t, err)
		require.Equal(t, 2, calls)
		require.Equal(t, 2, got.Spec.Size)
		want := `{"meanwhile":true,"newer":9007199254740993,` +
			`"parts":[{"name":"new"},{"name":"b","newer":2,"weight":5}],"paused":false,"size":2}`
		require.Equal(t, want, storedPart(t, cp, "spec"))
	})
}

func TestMutateStatusKeepsUnknownFields(t *testing.T) {
	withGadget(t, func(t *testing.T, cp *controllertest.ControlPlane, c client.Client) {
		ready := func(g *gadget) error {
			g.Status.Conditions[0].Status = metav1.ConditionTrue
			return nil
		}
		got, err := client.For(c, gadgets).MutateStatus(t.Context(), "default", "a", ready, client.DryRun())
		require.NoError(t, err)
		require.Equal(t, metav1.ConditionTrue, got.Status.Conditions[0].Status)
		require.Equal(t, storedStatus, storedPart(t, cp, "status"))

		_, err = client.For(c, gadgets).MutateStatus(t.Context(), "default", "a", ready)
		require.NoError(t, err)
		require.Equal(t, strings.Replace(storedStatus, "False", "True", 1), storedPart(t, cp, "status"))
	})
}

func TestUpdateReplacesUnknownFields(t *testing.T) {
	withGadget(t, func(t *testing.T, cp *controllertest.ControlPlane, c client.Client) {
		g, err := client.For(c, gadgets).Get(t.Context(), "default", "a")
		require.NoError(t, err)
		_, err = client.For(c, gadgets).Update(t.Context(), g)
		require.NoError(t, err)
		require.NotContains(t, storedPart(t, cp, "spec"), "newer")
	})
}

func TestWrappersSeeAndChangeTheGoValue(t *testing.T) {
	withGadget(t, func(t *testing.T, cp *controllertest.ControlPlane, c client.Client) {
		var verbs []client.Verb
		doubling := plain{to: c, before: func(req *client.Request) error {
			verbs = append(verbs, req.Verb)
			if req.Verb == client.Update {
				req.Object.(*gadget).Spec.Size *= 2
			}
			return nil
		}}
		for _, size := range []int{1, 4} { // the first changes nothing
			_, err := client.For(doubling, gadgets).Mutate(t.Context(), "default", "a", func(g *gadget) error {
				g.Spec.Size = size
				return nil
			})
			require.NoError(t, err)
		}
		require.Equal(t, []client.Verb{client.Get, client.Get, client.Update}, verbs)
		require.Equal(t, strings.Replace(storedSpec, `"size":1`, `"size":8`, 1), storedPart(t, cp, "spec"))
	})
}

// requestLog records the method and the media type of each request.
type requestLog struct {
	next http.Handler
	mu   sync.Mutex
	seen []string
}

func (l *requestLog) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	format := "json"
	if strings.Contains(r.Header.Get("Content-Type"), "protobuf") || (r.Method == http.MethodGet && acceptsProtobuf(r)) {
		format = "protobuf"
	}
	l.mu.Lock()
	l.seen = append(l.seen, r.Method+" "+format)
	l.mu.Unlock()
	l.next.ServeHTTP(w, r)
}

func (l *requestLog) requests() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.seen
}

func acceptsProtobuf(r *http.Request) bool {
	return strings.Contains(r.Header.Get("Accept"), "protobuf")
}

func somePod() *corev1.Pod {
	pod := kind.Pod.New()
	pod.Namespace, pod.Name = "default", "a"
	pod.Spec.Containers = []corev1.Container{{Name: "web", Image: "web:1"}}
	return pod
}

func TestMutateOfAKnownBuiltinKindStaysWithProtobuf(t *testing.T) {
	cp := controllertest.New(t)
	controllertest.Create(cp, kind.Pod, somePod())
	log := &requestLog{next: cp.Server.HandlerFor(authn.System("test"))}
	pods := client.For(overHTTPS(t, log), kind.Pod)
	_, err := pods.Mutate(t.Context(), "default", "a", func(p *corev1.Pod) error { return addLabel(p, "a") })
	require.NoError(t, err)
	require.Equal(t, []string{"GET protobuf", "PUT protobuf"}, log.requests())
}

func TestMutateKeepsTheFieldsOfALaterKubernetes(t *testing.T) {
	const stored = `{"kind":"Pod","apiVersion":"v1","metadata":{"name":"a","namespace":"default"},` +
		`"spec":{"containers":[{"name":"web","image":"web:1","later":"x"}]}}`
	message, err := somePod().Marshal()
	require.NoError(t, err)
	message = protowire.AppendString(protowire.AppendTag(message, 99, protowire.BytesType), "x")
	envelope, err := protoenvelope.Wrap("v1", "Pod", message)
	require.NoError(t, err)
	written := make(chan []byte, 1)
	log := &requestLog{next: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut {
			body, _ := io.ReadAll(r.Body)
			written <- body
		}
		media, body := "application/json", []byte(stored)
		if acceptsProtobuf(r) {
			media, body = "application/vnd.kubernetes.protobuf", envelope
		}
		w.Header().Set("Content-Type", media)
		_, _ = w.Write(body)
	})}
	pods := client.For(overHTTPS(t, log), kind.Pod)
	for _, image := range []string{"web:1", "web:2"} { // the first changes nothing
		_, err := pods.Mutate(t.Context(), "default", "a", func(p *corev1.Pod) error {
			p.Spec.Containers[0].Image = image
			return nil
		})
		require.NoError(t, err)
	}
	require.Equal(t, []string{"GET protobuf", "GET protobuf", "GET json", "PUT json"}, log.requests())
	require.JSONEq(t, strings.Replace(stored, "web:1", "web:2", 1), string(<-written))
}

// narrowFleets is Fleet with a Go type that lacks the field extras.
var narrowFleets = kind.Must(kind.Define[struct {
	Size int32 `json:"size"`
}, fleetStatus]("games.example.com/v1", "Fleet"))

func TestMutateKeepsTheFieldsOfTheServersGoType(t *testing.T) {
	s := server(t)
	local := s.Client(authn.System("test"))
	f := newFleet("a", 1)
	f.Spec.Extras = map[string]string{"map": "desert"}
	_, err := client.For(local, fleets).Create(t.Context(), f)
	require.NoError(t, err)
	for i, c := range []client.Client{local, overHTTPS(t, s.HandlerFor(authn.System("test")))} {
		_, err := client.For(c, kind.Untyped(narrowFleets.Kind())).Mutate(t.Context(), "default", "a", func(obj kind.Instance) error {
			return addLabel(obj, strconv.Itoa(i))
		})
		require.NoError(t, err)
		got, err := client.For(local, fleets).Get(t.Context(), "default", "a")
		require.NoError(t, err)
		require.Len(t, got.Labels, i+1)
		require.Equal(t, f.Spec, got.Spec)
	}
}

// BenchmarkMutate includes the work of the server.
func BenchmarkMutate(b *testing.B) {
	s, stop, err := serve(context.WithoutCancel(b.Context()))
	require.NoError(b, err)
	b.Cleanup(func() { require.NoError(b, stop()) })
	local := s.Client(authn.System("test"))
	f := newFleet("a", 1)
	f.Spec.Extras = map[string]string{"map": "desert"}
	_, err = client.For(local, fleets).Create(b.Context(), f)
	require.NoError(b, err)
	_, err = client.For(local, kind.Pod).Create(b.Context(), somePod())
	require.NoError(b, err)
	ways := []client.Client{local, overHTTPS(b, s.HandlerFor(authn.System("test")))}
	kinds := []*kind.Kind{kind.Pod.Kind(), fleets.Kind(), narrowFleets.Kind()}
	count := 0
	for i, way := range []string{"local", "https"} {
		for j, goType := range []string{"builtin", "same", "narrower"} {
			b.Run(way+"/"+goType, func(b *testing.B) {
				b.ReportAllocs()
				objects := client.For(ways[i], kind.Untyped(kinds[j]))
				for b.Loop() {
					count++
					_, err := objects.Mutate(b.Context(), "default", "a", func(obj kind.Instance) error {
						obj.SetLabels(map[string]string{"count": strconv.Itoa(count)})
						return nil
					})
					require.NoError(b, err)
				}
			})
		}
	}
}
