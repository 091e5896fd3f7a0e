package releases_test

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"flag"
	"fmt"
	"hash/crc32"
	"net/http"
	"net/http/httptest"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/packed"
	"github.com/keelson-dev/keelson/internal/kubernetes/protoenvelope"
)

// The tests in this file have the same expectations with each release of the k8s.io modules. .ci/next-kubernetes runs them with the next.

var write = flag.Bool("write", false, "write testdata/encodings.txt")

// TestEncodings sets every field of every built-in kind, and compares the stored form and the JSON with recorded digests. Since each
// build writes the same bytes and reads its own, it reads those of the other. The hashes of pod templates are made from the JSON.
func TestEncodings(t *testing.T) {
	kinds, err := kind.NewSet(builtin.Kinds()...)
	require.NoError(t, err)
	var digests strings.Builder
	for _, k := range kinds.All() {
		obj := k.New()
		fill(reflect.ValueOf(obj).Elem(), "")
		k.Stamp(obj)
		obj = k.WithoutLaterFields(obj)
		stored, err := k.Encode(obj)
		require.NoError(t, err)
		text, err := k.EncodeJSON(obj)
		require.NoError(t, err)
		fmt.Fprintf(&digests, "%s %s %.8x %.8x\n", k.APIVersion(), k.Name, sha256.Sum256(stored), sha256.Sum256(text))

		read, _, err := k.DecodeStored(t.Context(), packed.Pack(stored))
		require.NoError(t, err)
		again, err := k.EncodeJSON(k.Copy(read))
		require.NoError(t, err)
		require.Equal(t, string(text), string(again), k.Name)
	}
	if *write {
		require.NoError(t, os.WriteFile("testdata/encodings.txt", []byte(digests.String()), 0o644))
	}
	want, err := os.ReadFile("testdata/encodings.txt")
	require.NoError(t, err)
	require.Equal(t, string(want), digests.String(), "after adding a kind, run this test with -write")
}

// fill sets every field to a value that depends only on its path, so that a new field changes no other.
func fill(v reflect.Value, path string) {
	n := int64(crc32.ChecksumIEEE([]byte(path)))%30000 + 1
	special := map[reflect.Type]any{
		reflect.TypeFor[resource.Quantity]():    *resource.NewMilliQuantity(n, resource.DecimalSI),
		reflect.TypeFor[intstr.IntOrString]():   intstr.FromInt32(int32(n)),
		reflect.TypeFor[metav1.Time]():          metav1.Unix(n, 0),
		reflect.TypeFor[metav1.MicroTime]():     metav1.NewMicroTime(time.Unix(n, 1000)),
		reflect.TypeFor[runtime.RawExtension](): runtime.RawExtension{Raw: []byte(`{"a":1}`)},
		reflect.TypeFor[metav1.FieldsV1]():      *metav1.NewFieldsV1(`{"f:a":{}}`),
	}
	if value, ok := special[v.Type()]; ok {
		v.Set(reflect.ValueOf(value))
		return
	}
	switch {
	case v.CanInt():
		v.SetInt(n)
	case v.CanUint():
		v.SetUint(uint64(n % 256))
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.Kind() == reflect.String:
		v.SetString(fmt.Sprint("<é", n))
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), path)
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0), path)
	case v.Kind() == reflect.Map:
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		fill(key, path)
		fill(value, path)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, value)
	case v.Kind() == reflect.Struct && strings.Count(path, ".") < 30: // Some types contain themselves.
		for f, value := range v.Fields() {
			switch f.Name {
			case "TypeMeta": // Protobuf has none.
			case "NodeAllocatableResourceClaimStatuses", "VolumeHealth": // v0.38 lacks them, and no server stores them.
			default:
				fill(value, path+"."+f.Name)
			}
		}
	}
}

// TestLaterFieldsAreDropped writes spec.podNetwork, a field of Kubernetes 1.38, in every way.
func TestLaterFieldsAreDropped(t *testing.T) {
	const (
		spec    = `{"containers": [{"name": "main", "image": "image"}], "podNetwork": "Isolated"}`
		unknown = `unknown field \"spec.podNetwork\"`
		pods    = "/api/v1/namespaces/default/pods"
	)
	manifest := func(name string) string {
		return fmt.Sprintf(`{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": %q, "namespace": "default"}, "spec": %s}`, name, spec)
	}
	requireDropped := func(obj any) {
		text, err := json.Marshal(obj)
		require.NoError(t, err)
		require.NotContains(t, string(text), "podNetwork")
	}
	plugin := admission.Plugin{
		Name: "later",
		Mutate: func(_ context.Context, r *admission.Request) error {
			requireDropped(r.Object)
			if pod, ok := r.Object.(*corev1.Pod); ok {
				return json.Unmarshal([]byte(`{"podNetwork": "Isolated"}`), &pod.Spec)
			}
			return nil
		},
		Validate: func(_ context.Context, r *admission.Request) error {
			requireDropped(r.Object)
			return nil
		},
	}
	type gameSpec struct {
		Pod corev1.PodSpec `json:"pod"`
	}
	games := kind.Must(kind.Define[gameSpec, struct{}]("games.example.com/v1", "Game"))
	s := serve(t, nil, func(cfg *apiserver.Config) {
		cfg.AllowAnonymous, cfg.Admission, cfg.Kinds = true, admission.Chain{plugin}, append(cfg.Kinds, games.Kind())
	})
	c := s.Client(authn.System("test"))
	send := func(method, path, contentType, body string, code int) *httptest.ResponseRecorder {
		req, resp := httptest.NewRequestWithContext(t.Context(), method, path, strings.NewReader(body)), httptest.NewRecorder()
		req.Header.Set("Content-Type", contentType)
		s.ServeHTTP(resp, req)
		require.Equal(t, code, resp.Code, resp.Body.String())
		return resp
	}

	resp := send("POST", pods, "application/json", manifest("json"), http.StatusCreated)
	require.Contains(t, resp.Header().Get("Warning"), unknown)
	resp = send("POST", pods+"?fieldValidation=Strict", "application/json", manifest("strict"), http.StatusBadRequest)
	require.Contains(t, resp.Body.String(), unknown)
	resp = send("PATCH", pods+"/json", "application/merge-patch+json", `{"spec": {"podNetwork": "Isolated"}}`, http.StatusOK)
	require.Contains(t, resp.Header().Get("Warning"), unknown)
	resp = send("PATCH", pods+"/applied?fieldManager=test", "application/apply-patch+yaml", manifest("applied"), http.StatusBadRequest)
	require.Contains(t, resp.Body.String(), ".spec.podNetwork: field not declared in schema")

	message, err := newPod("protobuf").Marshal()
	require.NoError(t, err)
	field := protowire.AppendString(protowire.AppendTag(nil, 45, protowire.BytesType), "Isolated")
	message = protowire.AppendBytes(protowire.AppendTag(message, 2, protowire.BytesType), field) // It is merged into the spec.
	envelope, err := protoenvelope.Wrap("v1", "Pod", message)
	require.NoError(t, err)
	send("POST", pods, "application/vnd.kubernetes.protobuf", string(envelope), http.StatusCreated)
	imported, _, err := kind.Pod.Kind().DecodeStored(t.Context(), envelope)
	require.NoError(t, err)
	requireDropped(imported)

	pod := kind.Pod.New()
	require.NoError(t, json.Unmarshal([]byte(manifest("in-process")), pod))
	sent := pod.DeepCopy()
	created, err := client.For(c, kind.Pod).Create(t.Context(), pod)
	require.NoError(t, err)
	require.Equal(t, sent, pod, "the caller's object is unchanged")
	require.NotEmpty(t, created.ManagedFields)
	_, err = client.For(c, kind.Pod).Mutate(t.Context(), "default", "in-process", func(p *corev1.Pod) error {
		return json.Unmarshal([]byte(`{"podNetwork": "Isolated"}`), &p.Spec)
	})
	require.NoError(t, err)
	game := games.New()
	game.Namespace, game.Name, game.Spec.Pod = "default", "game", pod.Spec
	game, err = client.For(c, games).Create(t.Context(), game)
	require.NoError(t, err)
	requireDropped(game)

	list := send("GET", pods, "", "", http.StatusOK).Body.String()
	require.Equal(t, 3, strings.Count(list, `"image":"image"`))
	require.NotContains(t, list, "podNetwork")
	schemas := send("GET", "/openapi/v3/api/v1", "", "", http.StatusOK).Body.String()
	require.True(t, strings.Contains(schemas, `"hostNetwork"`) && !strings.Contains(schemas, `"podNetwork"`))
}
