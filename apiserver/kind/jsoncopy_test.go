package kind

import (
	"encoding/json"
	"math"
	"reflect"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/randfill"
)

type (
	// CopiedPart is exported so that it can be embedded as the parts of applications are.
	CopiedPart struct {
		Text   string
		Number float32 `json:"number,omitempty"`
	}
	copiedSpec struct {
		CopiedPart `json:",inline"`

		Skipped  string `json:"-"`
		Dash     string `json:"-,"` //nolint:staticcheck // encoding/json names this field "-"
		hidden   int
		Big      uint64
		Kept     []string
		Dropped  []CopiedPart          `json:"dropped,omitempty"`
		Zero     []int                 `json:"zero,omitzero"`
		Data     []byte                `json:"data"`
		Lists    map[string][]string   `json:"lists,omitempty"`
		Parts    map[string]CopiedPart `json:"parts"`
		Pointers []*CopiedPart         `json:"pointers"`
		Flag     *bool                 `json:"flag,omitempty"`
		At       *metav1.Time          `json:"at,omitempty"`
		Since    metav1.Time           `json:"since,omitzero"`
		Timeout  metav1.Duration       `json:"timeout"`
		Memory   resource.Quantity     `json:"memory,omitzero"`
		Limits   map[string]resource.Quantity
		Request  *resource.Quantity `json:"request,omitempty"`
	}
	copiedChain struct{ Next *copiedChain }
	roundedUp   struct{ N int }
)

func (r roundedUp) IsZero() bool { return r.N < 10 }

func requireRoundTrip(t *testing.T, k *Kind, obj Instance) {
	t.Helper()
	got, gotErr := k.roundTrip(obj)
	data, err := k.EncodeJSON(obj)
	if err != nil {
		require.Error(t, gotErr)
		return
	}
	want, err := k.DecodeJSON(data, false)
	require.Equal(t, err, gotErr)
	require.Equal(t, want, got, "%s", data)
}

func TestJSONCopierEqualsARoundTrip(t *testing.T) {
	copied := Must(Define[copiedSpec, struct{}]("example.com/v1", "Copied"))
	k := copied.Kind()
	filler := randfill.NewWithSeed(1).NilChance(0.3).NumElements(0, 2).Funcs(func(at *metav1.Time, c randfill.Continue) {
		at.Time = time.Unix(c.Int63n(1<<32), c.Int63n(1e9)).UTC()
	}, func(q *resource.Quantity, c randfill.Continue) {
		formats := []resource.Format{"", resource.DecimalSI, resource.BinarySI, resource.DecimalExponent}
		*q = *resource.NewMilliQuantity(c.Int63n(3)<<c.Intn(60), formats[c.Intn(len(formats))])
	}, func(*metav1.TypeMeta, randfill.Continue) {})
	for range 300 {
		obj := copied.New()
		filler.Fill(obj)
		obj.ManagedFields, obj.Spec.hidden = nil, 1
		require.True(t, k.jsonCopier()(reflect.ValueOf(copied.New()).Elem(), reflect.ValueOf(obj).Elem()), "it needs no encoder")
		requireRoundTrip(t, k, obj)
	}
}

func TestJSONCopierSharesNothing(t *testing.T) {
	copied := Must(Define[copiedSpec, struct{}]("example.com/v1", "Copied"))
	obj := copied.New()
	obj.Spec = copiedSpec{Data: []byte("a"), Lists: map[string][]string{"a": {"a"}}, Pointers: []*CopiedPart{{Text: "a"}}}
	want := copied.Copy(obj)
	got, err := copied.Kind().Reread(obj)
	require.NoError(t, err)
	obj.Spec.Data[0], obj.Spec.Lists["a"][0], obj.Spec.Pointers[0].Text = 'b', "b", "b"
	require.Equal(t, want, got)
}

func requireRoundTripOf[Spec any](t *testing.T, spec Spec) {
	t.Helper()
	k := &Kind{Group: "example.com", Version: "v1", Name: "Copied", New: func() Instance { return &Object[Spec, struct{}]{} }}
	require.NoError(t, k.Complete())
	requireRoundTrip(t, k, &Object[Spec, struct{}]{Spec: spec})
}

func TestJSONCopierLeavesTheRestToTheEncoder(t *testing.T) {
	cycle := &copiedChain{}
	cycle.Next = cycle
	requireRoundTripOf(t, cycle)
	requireRoundTripOf(t, "\xff")
	requireRoundTripOf(t, map[string]int{"\xff": 1})
	requireRoundTripOf(t, math.NaN())
	requireRoundTripOf(t, json.Number("1e"))
	requireRoundTripOf(t, json.RawMessage("{ }"))
	requireRoundTripOf(t, map[string]any{"n": 1})
	requireRoundTripOf(t, struct {
		Q *resource.Quantity `json:"q,omitzero"`
	}{&resource.Quantity{}})
	requireRoundTripOf(t, &metav1.Time{})
	requireRoundTripOf(t, metav1.Unix(1<<40, 0))
	requireRoundTripOf(t, new([]int(nil)))
	requireRoundTripOf(t, struct {
		R roundedUp `json:"r,omitzero"`
	}{roundedUp{1}})
	requireRoundTripOf(t, struct {
		CopiedPart
		Text string
	}{CopiedPart{Text: "shadowed"}, "outer"})
	requireRoundTripOf(t, struct{ *CopiedPart }{&CopiedPart{}})

	prefilled := Must(Describe[*Object[map[string]int, struct{}]](Kind{Version: "v1", Name: "Prefilled", New: func() Instance {
		return &Object[map[string]int, struct{}]{Spec: map[string]int{"a": 1}}
	}}))
	requireRoundTrip(t, prefilled.Kind(), &Object[map[string]int, struct{}]{Spec: map[string]int{"b": 2}})
}
