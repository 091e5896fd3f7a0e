package kind_test

import (
	"encoding/json"
	"fmt"
	"math/big"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/kubernetes/protoenvelope"
)

func ExampleNewSet() {
	kinds, err := kind.NewSet(kind.Pod.Kind(), kind.Deployment.Kind())
	if err != nil {
		fmt.Println(err)
		return
	}
	objects, err := kinds.DecodeManifest([]byte("apiVersion: v1\nkind: Pod\nmetadata: {name: web}\n"))
	fmt.Println(objects[0].Kind, objects[0].Object.GetName(), err)
	// Output: pods web <nil>
}

func TestCopyIsDeep(t *testing.T) {
	fleets := kind.Must(kind.Define[fleetSpec, fleetStatus]("games.example.com/v1", "Fleet"))
	one := int32(1)
	now := metav1.Now()
	f := fleets.New()
	f.Labels = map[string]string{"a": "b"}
	f.Spec = fleetSpec{Size: 1, Ports: []int32{1, 2}, Extra: map[string]*int32{"x": &one}, Since: &now}
	c := fleets.Copy(f)
	require.Equal(t, f, c)
	c.Labels["a"] = "changed"
	c.Spec.Ports[0] = 9
	*c.Spec.Extra["x"] = 9
	require.Equal(t, "b", f.Labels["a"])
	require.Equal(t, int32(1), f.Spec.Ports[0])
	require.Equal(t, int32(1), *f.Spec.Extra["x"])

	bares := kind.Must(kind.Describe[*bare](kind.Kind{Group: "g.example", Version: "v1", Name: "Bare"}))
	b := &bare{Words: [][]string{{"a"}}}
	bc := bares.Copy(b)
	bc.Words[0][0] = "z"
	require.Equal(t, "a", b.Words[0][0])
}

func TestEncodings(t *testing.T) {
	k := kind.Pod.Kind()
	p := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "a", Namespace: "b"}, Spec: corev1.PodSpec{NodeName: "n"}}
	for name, encode := range map[string]func(kind.Instance) ([]byte, error){"json": k.EncodeJSON, "protobuf": k.Encode} {
		t.Run(name, func(t *testing.T) {
			data, err := encode(p)
			require.NoError(t, err)
			got, err := k.Decode(data)
			require.NoError(t, err)
			require.Equal(t, "Pod", got.GetObjectKind().GroupVersionKind().Kind)
			require.Equal(t, p.Spec, got.(*corev1.Pod).Spec)
			_, err = kind.Node.Kind().Decode(data)
			require.ErrorIs(t, err, kind.ErrWrongKind)
		})
	}
}

func TestStrictDecoding(t *testing.T) {
	k := kind.ConfigMap.Kind()
	obj, err := k.DecodeJSON([]byte(`{"metadata":{"name":"a"},"dta":{},"data":{"a":"1"}}`), true)
	var strict *kind.StrictError
	require.ErrorAs(t, err, &strict)
	require.ErrorContains(t, err, `unknown field "dta"`)
	require.Equal(t, "1", obj.(*corev1.ConfigMap).Data["a"])
	_, err = k.DecodeJSON([]byte(`{"data":[]}`), false)
	require.Error(t, err)
}

func TestManifestErrorsNameTheDocument(t *testing.T) {
	kinds, err := kind.NewSet(kind.ConfigMap.Kind())
	require.NoError(t, err)
	for in, want := range map[string]string{
		"apiVersion: v1\nkind: ConfigMap\n---\nkind: X\n":                "document 2: apiVersion and kind are required",
		"apiVersion: v1\nkind: Gone\n":                                   "unknown kind",
		"apiVersion: v1\nkind: ConfigMap\nkind: ConfigMap\n":             "document 1",
		"apiVersion: v1\nkind: ConfigMap\nmetadata: {}\nspecial: true\n": "unknown field",
	} {
		_, err := kinds.DecodeManifest([]byte(in))
		require.ErrorContains(t, err, want, in)
	}
	got, err := kinds.DecodeManifest([]byte("---\n---\n# nothing\n---\napiVersion: v1\nkind: ConfigMap\n"))
	require.NoError(t, err)
	require.Len(t, got, 1)
}

func TestCompleteRefusesBadNames(t *testing.T) {
	for _, k := range []kind.Kind{
		{Version: "v1"}, {Name: "A", Version: "V 1"}, {Name: "A", Version: "v1", Group: "a_b"}, {Name: "A", Version: "v1", Plural: "A!"},
	} {
		_, err := kind.Describe[*bare](k)
		require.Error(t, err)
	}
	_, err := kind.NewSet(kind.Pod.Kind(), kind.Pod.Kind())
	require.ErrorContains(t, err, "twice")
}

func TestWithKeepsWhatItDoesNotName(t *testing.T) {
	plain := kind.Must(kind.Define[struct{}, struct{}]("games.example.com/v1", "Fleet"))
	first := plain.With(kind.Strategy{NeedsVersion: true, Verbs: []string{"get"}, Default: func(kind.Instance) {}})
	for _, k := range []*kind.Kind{
		first.With(kind.Strategy{Columns: []kind.Column{{Name: "Size"}}, Verbs: []string{"list"}}).Kind(),
		first.Kind().With(kind.Strategy{Columns: []kind.Column{{Name: "Size"}}, Verbs: []string{"list"}}),
	} {
		require.True(t, k.Status)
		require.True(t, k.NeedsVersion)
		require.NotNil(t, k.Default)
		require.Len(t, k.Columns, 1)
		require.Equal(t, []string{"list"}, k.Verbs)
	}
	require.Empty(t, first.Kind().Columns)
	require.False(t, plain.Kind().NeedsVersion)
}

func TestPlurals(t *testing.T) {
	for name, want := range map[string]string{"Policy": "policies", "Key": "keys", "Class": "classes", "Box": "boxes", "Fleet": "fleets"} {
		typ, err := kind.Describe[*bare](kind.Kind{Version: "v1", Name: name})
		require.NoError(t, err)
		require.Equal(t, want, typ.Kind().Plural)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte(protoenvelope.Prefix))
	f.Add([]byte(`{"kind":"Pod"}`))
	k := kind.Pod.Kind()
	f.Fuzz(func(t *testing.T, data []byte) {
		obj, err := k.Decode(data)
		require.Equal(t, err == nil, obj != nil)
	})
}

func TestProtobufIsWrittenInPlace(t *testing.T) {
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "web"}, Spec: corev1.PodSpec{NodeName: "n1"}}
	for k, obj := range map[*kind.Kind]interface {
		kind.Instance
		Marshal() ([]byte, error)
	}{kind.Pod.Kind(): pod, kind.Deployment.Kind(): &appsv1.Deployment{}} {
		raw, err := obj.Marshal()
		require.NoError(t, err)
		want, err := protoenvelope.Wrap(k.APIVersion(), k.Name, raw)
		require.NoError(t, err)
		got, err := k.EncodeProtobuf(obj)
		require.NoError(t, err)
		require.Equal(t, want, got)
		require.Equal(t, len(got), cap(got), "a stored form is kept")
		message, ok := protoenvelope.Message(got)
		require.True(t, ok)
		require.Equal(t, raw, append([]byte{}, message...))
	}
}

// hidden keeps what it has where only its methods see it.
type hidden struct{ all map[string]int }

func (h hidden) MarshalJSON() ([]byte, error) { return json.Marshal(h.all) }

func (h *hidden) UnmarshalJSON(data []byte) error { return json.Unmarshal(data, &h.all) }

type inner struct {
	Words []string `json:"words"`
}

type odd struct {
	inner
	Sum    *big.Int                `json:"sum"`
	Hidden [1]hidden               `json:"hidden"`
	At     time.Time               `json:"at"`
	ByAddr map[netip.Addr]*big.Int `json:"byAddr"`
}

func newOdd() *kind.Object[odd, fleetStatus] {
	addr := netip.MustParseAddr("fe80::1%eth0")
	return &kind.Object[odd, fleetStatus]{Spec: odd{
		inner{[]string{"a"}}, big.NewInt(3), [1]hidden{{map[string]int{"a": 1}}}, time.Now(), map[netip.Addr]*big.Int{addr: big.NewInt(5)},
	}}
}

// TestCopyOfHiddenFields: what only the methods of a type can change is not shared either.
func TestCopyOfHiddenFields(t *testing.T) {
	odds := kind.Must(kind.Define[odd, fleetStatus]("games.example.com/v1", "Odd"))
	for name, change := range map[string]func(*odd){
		"embedded": func(o *odd) { o.Words[0] = "b" },
		"number":   func(o *odd) { o.Sum.Add(o.Sum, o.Sum) },
		"map":      func(o *odd) { o.Hidden[0].all["a"] = 2 },
		"value": func(o *odd) {
			for _, n := range o.ByAddr {
				n.Neg(n).Add(n, n)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			o := newOdd()
			before, err := json.Marshal(o)
			require.NoError(t, err)
			c := odds.Copy(o)
			require.True(t, kind.Same(o, c))
			require.True(t, odds.Kind().SameSpec(o, c))
			require.True(t, o.Spec.At == c.Spec.At, "a time is copied as it is")
			change(&c.Spec)
			require.False(t, kind.Same(o, c))
			require.False(t, odds.Kind().SameSpec(o, c))
			after, err := json.Marshal(o)
			require.NoError(t, err)
			require.Equal(t, string(before), string(after))
		})
	}
}

func refused[Spec any](t *testing.T, want ...string) {
	_, err := kind.Define[Spec, fleetStatus]("games.example.com/v1", "Odd")
	for _, text := range want {
		require.ErrorContains(t, err, text)
	}
}

// TestDefineRefusesWhatHasNoJSON: sooner than a write would.
func TestDefineRefusesWhatHasNoJSON(t *testing.T) {
	refused[struct{ Done chan int }](t, "Spec.Done: JSON has no chan int")
	refused[struct{ A []struct{ B func() } }](t, "Spec.A[].B: JSON has no func()")
	refused[struct{ Err error }](t, "Spec.Err: error can't be read back")
	refused[struct {
		A map[[2]int]string
		B complex128
	}](t, "Spec.A: [2]int is no key", "Spec.B: JSON has no complex128")
	type skips struct {
		Done chan int `json:"-"`
		_    chan int
		Next *skips
	}
	_, err := kind.Define[skips, fleetStatus]("games.example.com/v1", "Odd")
	require.NoError(t, err)
}
