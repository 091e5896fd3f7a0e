package apiserver_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"reflect"
	goruntime "runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
	"sigs.k8s.io/yaml"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/wellknown"
	"github.com/keelson-dev/keelson/internal/kubernetes/protoenvelope"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/store"
)

// blobs are a kind without a schema.
var blobs = kind.Must(kind.Dynamic(kind.Kind{Group: "example.com", Version: "v1", Name: "Blob", Namespaced: true}))

const (
	blobsPath      = "/apis/example.com/v1/namespaces/default/blobs"
	podsPath       = "/api/v1/namespaces/default/pods"
	configMapsPath = "/api/v1/namespaces/default/configmaps"
)

func withBlobs(cfg *apiserver.Config) {
	cfg.Kinds = append(cfg.Kinds, blobs.Kind(), kind.ControllerRevision.Kind(), kind.Endpoints.Kind())
	cfg.AllowAnonymous, cfg.DetectMutation = true, false
}

func blobOf(name, spec string) string {
	return `{"apiVersion":"example.com/v1","kind":"Blob","metadata":{"name":"` + name + `"},"spec":` + spec + `}`
}

// listOf repeats an item, in which # stands for its index.
func listOf(n int, item string) string {
	if !strings.Contains(item, "#") {
		return strings.Repeat(item+",", n-1) + item
	}
	items := make([]string, n)
	for i := range items {
		items[i] = strings.ReplaceAll(item, "#", fmt.Sprint(i))
	}
	return strings.Join(items, ",")
}

func nestedTo(depth int) string {
	return strings.Repeat(`{"a":`, depth) + "1" + strings.Repeat("}", depth)
}

func sendBody(s http.Handler, method, path, media, body string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(method, path, strings.NewReader(body))
	r.Header.Set("Content-Type", "application/"+media)
	w := httptest.NewRecorder()
	s.ServeHTTP(w, r)
	return w
}

// podMessage is a Pod in protobuf, with content within the fields that path numbers.
func podMessage(t *testing.T, content string, path ...protowire.Number) string {
	message := []byte(content)
	for i := len(path) - 1; i >= 0; i-- {
		message = protowire.AppendBytes(protowire.AppendTag(nil, path[i], protowire.BytesType), message)
	}
	data, err := protoenvelope.Wrap("v1", "Pod", message)
	require.NoError(t, err)
	return string(data)
}

func TestCostlyBodiesAreRejectedCheaply(t *testing.T) {
	const protobuf, apply, memory = "vnd.kubernetes.protobuf", "apply-patch+yaml", "MiB of memory"
	s, _ := start(t, withBlobs)
	deep := strings.Replace(nestedTo(400), "1", `"`+strings.Repeat("x", 200_000)+`"`, 1)
	zeros := "[" + listOf(400_000, "0") + "]"
	for path, body := range map[string]string{
		podsPath:  `{"metadata":{"name":"a"},"spec":{"containers":[{"name":"c"}]}}`,
		blobsPath: blobOf("a", `{"list":[`+listOf(20_000, "0")+`],"deep":`+deep+`}`),
	} {
		require.Equal(t, http.StatusCreated, sendBody(s, "POST", path, "json", body).Code)
	}
	part := `{"method":"POST","path":"` + podsPath + `","body":{"metadata":{"name":"p#"},"spec":{"containers":[` + listOf(5000, "0") + `]}}}`
	for name, tt := range map[string]struct{ method, path, media, body, text string }{
		"numbers for structs": {"POST", podsPath, "json", `{"spec":{"containers":` + zeros + `}}`, memory},
		"nulls for structs":   {"PUT", podsPath + "/a/status", "json", `{"spec":{"containers":[` + listOf(100_000, "null") + `]}}`, memory},
		"many keys":           {"POST", configMapsPath, "json", `{"data":{` + listOf(100_000, `"#":""`) + `}}`, memory},
		"block YAML":          {"POST", podsPath, "yaml", strings.Repeat("- a:\n", 200_000), memory},
		"applied block YAML":  {"PATCH", podsPath + "/a?fieldManager=m", apply, strings.Repeat("- a:\n", 200_000), memory},
		"a review": {
			"POST", "/apis/authentication.k8s.io/v1/selfsubjectreviews", "json", `{"metadata":{"managedFields":` + zeros + `}}`, memory,
		},
		"custom metadata": {"POST", blobsPath, "json", `{"metadata":{"ownerReferences":` + zeros + `}}`, memory},
		"delete options":  {"DELETE", podsPath + "/a", "json", `{"dryRun":[` + listOf(200_000, `""`) + `]}`, memory},
		"empty strings":   {"POST", podsPath, protobuf, podMessage(t, strings.Repeat("\x72\x00", 200_000), 1), memory},
		"packed numbers":  {"POST", podsPath, protobuf, podMessage(t, strings.Repeat("\x00", 200_000), 2, 14, 4), memory},
		"a merge patch":   {"PATCH", podsPath + "/a", "merge-patch+json", `{"spec":{"containers":[` + listOf(50_000, "0") + `]}}`, memory},
		"an exponent":     {"PATCH", podsPath + "/a", "merge-patch+json", `{"spec":{"overhead":{"cpu":"1e-99999999"}}}`, "exponent"},
		"an applied exponent": {
			"PATCH", podsPath + "/a?fieldManager=m", apply, "apiVersion: v1\nkind: Pod\nspec: {overhead: {cpu: '1e-99999999'}}", "exponent",
		},
		"a long set": {
			"PATCH", podsPath + "/a?fieldManager=m", apply,
			`{"apiVersion":"v1","kind":"Pod","metadata":{"finalizers":[` + listOf(20_000, `"#"`) + `]}}`, "server-side apply tracks",
		},
		"an order of strings": {
			"PATCH", podsPath + "/a", "strategic-merge-patch+json", `{"metadata":{"$setElementOrder/finalizers":[` + listOf(20_000, `"#"`) + `]}}`,
			"too many to merge",
		},
		"removals": {
			"PATCH", blobsPath + "/a", "json-patch+json", "[" + listOf(4000, `{"op":"remove","path":"/spec/list/0"}`) + "]", "replace the list",
		},
		"a long path": {
			"PATCH", blobsPath + "/a", "json-patch+json", `[{"op":"remove","path":"/spec/deep` + strings.Repeat("/a", 400) + `"}]`, "levels deep",
		},
		"a deep merge":  {"PATCH", blobsPath + "/a", "merge-patch+json", `{"x":0.5,"spec":{"deep":` + nestedTo(400) + `}}`, "nested"},
		"a transaction": {"POST", wellknown.TransactionPath, "json", `{"requests":` + zeros + `}`, memory},
		"one of its requests": {
			"POST", wellknown.TransactionPath, "json", `{"requests":[` + strings.Replace(part, "0,", listOf(50_000, "0")+",", 1) + `]}`, memory,
		},
	} {
		t.Run(name, func(t *testing.T) {
			var before, after goruntime.MemStats
			goruntime.ReadMemStats(&before)
			w := sendBody(s, tt.method, tt.path, tt.media, tt.body)
			goruntime.ReadMemStats(&after)
			require.Contains(t, []int{400, 413, 422}, w.Code, "%.300s", w.Body)
			require.Contains(t, fmt.Sprintf("%.2000s", w.Body), tt.text)
			require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(32<<20))
		})
	}

	part = strings.Replace(part, listOf(5000, "0"), listOf(3000, "{}"), 1)
	w := sendBody(s, "POST", wellknown.TransactionPath, "json", `{"requests":[`+listOf(40, part)+`]}`)
	require.Equal(t, http.StatusRequestEntityTooLarge, w.Code, "the requests of a transaction add up: %.300s", w.Body)
}

func TestLargeManifestsAreAccepted(t *testing.T) {
	testenv.Long(t)
	s, _ := start(t, withBlobs)
	dashboard := strings.Repeat(`{"a": [1], "b": {}},`, 50_000)
	quoted, err := json.Marshal(dashboard)
	require.NoError(t, err)
	address := `{"ip":"fd00::#","nodeName":"node-#","targetRef":{"kind":"Pod","namespace":"default","name":"web-#","uid":"#"}}`
	endpoints := `{"metadata":{"name":"a"},"subsets":[{"addresses":[` + listOf(10_000, address) + `]}]}`
	for _, tt := range []struct{ method, path, media, body string }{
		{"POST", configMapsPath, "yaml", "metadata: {name: a}\ndata:\n  a.json: |\n    " + dashboard + "\n"},
		{"PATCH", configMapsPath + "/a", "strategic-merge-patch+json", `{"data":{"a.json":` + string(quoted) + `}}`},
		{"POST", configMapsPath, "json", `{"metadata":{"name":"b"},"data":{` + listOf(40_000, `"key-#":"value"`) + `}}`},
		{"POST", "/api/v1/namespaces/default/endpoints", "json", endpoints},
		{"POST", blobsPath, "json", blobOf("a", `{"numbers":[`+listOf(150_000, "#")+`],"names":[`+listOf(100_000, `"n#"`)+`]}`)},
	} {
		w := sendBody(s, tt.method, tt.path, tt.media, tt.body)
		require.Less(t, w.Code, 300, "%.60s: %.300s", tt.body, w.Body)
	}
}

func TestAcceptedObjectsCanBeListed(t *testing.T) {
	s, c := start(t, withBlobs)
	require.Equal(t, http.StatusBadRequest, sendBody(s, "POST", blobsPath, "json", blobOf("a", nestedTo(1000))).Code)
	require.Equal(t, http.StatusCreated, sendBody(s, "POST", blobsPath, "json", blobOf("a", nestedTo(999))).Code)
	deeper := `[{"op":"replace","path":"/spec` + strings.Repeat("/a", 999) + `","value":{}}]`
	w := sendBody(s, "PATCH", blobsPath+"/a", "json-patch+json", deeper)
	require.Contains(t, w.Body.String(), "nested too deeply")

	var list unstructured.UnstructuredList
	require.NoError(t, list.UnmarshalJSON(sendBody(s, "GET", blobsPath, "json", "").Body.Bytes()))
	require.Len(t, list.Items[0].GetManagedFields(), 1)
	again, err := list.Items[0].MarshalJSON()
	require.NoError(t, err)
	require.Equal(t, http.StatusOK, sendBody(s, "PUT", blobsPath+"/a", "json", string(again)).Code, "what is read can be written")

	ports := []corev1.ServicePort{{TargetPort: intstr.IntOrString{Type: 2}}}
	meta := metav1.ObjectMeta{Namespace: "default", Name: "a"}
	for text, obj := range map[string]kind.Instance{
		"not valid JSON":    &appsv1.ControllerRevision{ObjectMeta: meta, Data: runtime.RawExtension{Raw: []byte("{")}},
		"nested too deeply": &appsv1.ControllerRevision{ObjectMeta: meta, Data: runtime.RawExtension{Raw: []byte(nestedTo(9999))}},
		"years 0 to 9999":   &corev1.Event{ObjectMeta: meta, LastTimestamp: metav1.Date(10_000, 6, 1, 0, 0, 0, 0, time.UTC)},
		"IntOrString":       &corev1.Service{ObjectMeta: meta, Spec: corev1.ServiceSpec{Ports: ports}},
	} {
		for _, k := range []*kind.Kind{kind.ControllerRevision.Kind(), kind.Event.Kind(), kind.Service.Kind()} {
			if fmt.Sprintf("%T", obj) == k.GoType().String() {
				_, err := c.Do(t.Context(), &client.Request{Verb: client.Create, Kind: k, Object: obj})
				require.ErrorContains(t, err, text)
			}
		}
	}
}

func TestResponsesForPeopleAreBounded(t *testing.T) {
	s, _ := start(t, withBlobs)
	spec := strings.Replace(nestedTo(500), "1", "["+listOf(20_000, "0")+"]", 1)
	require.Equal(t, http.StatusCreated, sendBody(s, "POST", blobsPath, "json", blobOf("a", spec)).Code)
	require.Equal(t, http.StatusCreated, sendBody(s, "POST", blobsPath, "json", blobOf("b", "{}")).Code)
	for _, path := range []string{blobsPath, blobsPath + "/a"} {
		var want any
		require.NoError(t, json.Unmarshal(sendBody(s, "GET", path, "json", "").Body.Bytes(), &want))
		for _, accept := range []string{"application/yaml", "application/json"} {
			r, w := httptest.NewRequest("GET", path+"?pretty=true", nil), httptest.NewRecorder()
			r.Header.Set("Accept", accept)
			s.ServeHTTP(w, r)
			require.Less(t, w.Body.Len(), 1<<20, "indented, it has 20 MB")
			var got any
			require.NoError(t, yaml.Unmarshal(w.Body.Bytes(), &got))
			require.True(t, reflect.DeepEqual(want, got), "%s as %s", path, accept)
		}
	}
}

func TestSmallPatchesCannotGrowAnObjectWithoutBound(t *testing.T) {
	_, c := start(t, withBlobs)
	p := newPod("a")
	p.Spec.Containers = []corev1.Container{{Name: "c", Args: make([]string, 60_000)}}
	_, err := client.For(c, pods).Create(t.Context(), p)
	require.NoError(t, err)
	more := `{"metadata":{"labels":{` + listOf(30_000, `"#":""`) + `}}}` // merged without decoding the spec
	_, err = client.For(c, pods).Patch(t.Context(), "default", "a", types.MergePatchType, []byte(more))
	require.True(t, apierrors.IsRequestEntityTooLargeError(err), "%.300v", err)
}

func TestObjectsAboveTheLimitsCanBeDeleted(t *testing.T) {
	st, err := store.Open(t.Context(), store.Config{})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, st.Close()) })
	stored := `{"apiVersion":"example.com/v1","kind":"Blob","metadata":{"name":"a","namespace":"default","uid":"u",` +
		`"finalizers":["example.com/a","example.com/b","example.com/c"]},` +
		`"spec":{"deep":` + nestedTo(1500) + `,"long":[` + listOf(33_000, "[]") + `]}}`
	put := &store.PutRequest{Key: []byte("/registry/example.com/blobs/default/a"), Value: []byte(stored)}
	_, err = st.Txn(t.Context(), store.Txn{Then: []store.Op{{Put: put}}})
	require.NoError(t, err)
	s, _ := startOn(t, st, withBlobs)
	for _, step := range []struct {
		method, media, body string
		want                int
	}{
		{"PATCH", "json-patch+json", `[{"op":"add","path":"/spec/long/-","value":[]}]`, http.StatusRequestEntityTooLarge},
		{"DELETE", "json", "", http.StatusOK},
		{"PATCH", "json-patch+json", `[{"op":"remove","path":"/metadata/finalizers/0"}]`, http.StatusOK},
		{"PATCH", "merge-patch+json", `{"metadata":{"finalizers":["example.com/c"]}}`, http.StatusOK},
		{"PATCH", "merge-patch+json", `{"metadata":{"finalizers":null}}`, http.StatusOK},
		{"GET", "json", "", http.StatusNotFound},
	} {
		w := sendBody(s, step.method, blobsPath+"/a", step.media, step.body)
		require.Equal(t, step.want, w.Code, "%s %s: %.300s", step.method, step.body, w.Body)
	}
}
