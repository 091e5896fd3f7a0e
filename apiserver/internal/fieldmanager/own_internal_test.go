package fieldmanager

import (
	"math"
	"math/big"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// word is encoded as a different text.
type word string

func (w word) MarshalText() ([]byte, error) { return []byte("the " + w), nil }

func (w *word) UnmarshalText(text []byte) error { *w = word(text[len("the "):]); return nil }

type probeSpec struct {
	At        time.Time           `json:"at"`
	Address   netip.Addr          `json:"address"`
	Among     []netip.Addr        `json:"among"`
	Named     map[string]word     `json:"named"`
	ByAddress map[netip.Addr]int  `json:"byAddress"`
	Pairs     [][2]uint64         `json:"pairs"`
	Count     uint64              `json:"count"`
	Sum       *big.Int            `json:"sum"`
	Any       any                 `json:"any"`
	Deep      *struct{ In []any } `json:"deep"`
}

type probeStatus struct{}

func newProbe() (kind.Type[*kind.Object[probeSpec, probeStatus]], *kind.Object[probeSpec, probeStatus]) {
	probes := kind.Must(kind.Define[probeSpec, probeStatus]("lab.example.com/v1", "Probe"))
	p := probes.New()
	p.Name, p.UID = "a", "1"
	p.Spec = probeSpec{
		At: time.Unix(9, 0).UTC(), Address: netip.MustParseAddr("::1"), Among: []netip.Addr{netip.MustParseAddr("::1")}, Named: map[string]word{"a": "b"},
		ByAddress: map[netip.Addr]int{netip.MustParseAddr("::1"): 1}, Pairs: [][2]uint64{{1, 2}}, Sum: big.NewInt(3), Any: 1.5, Deep: &struct{ In []any }{[]any{"a"}},
	}
	return probes, p
}

// TestOwnTypes checks that the writer of a field manages it, whatever its type.
func TestOwnTypes(t *testing.T) {
	probes, live := newProbe()
	m := New(func() []*kind.Kind { return []*kind.Kind{probes.Kind()} })
	m.Update(t.Context(), probes.Kind(), "", nil, live, "first")
	for want, change := range map[string]func(*probeSpec){
		`{"f:spec":{"f:at":{}}}`:                      func(s *probeSpec) { s.At = s.At.In(time.FixedZone("", 3600)) },
		`{"f:spec":{"f:address":{}}}`:                 func(s *probeSpec) { s.Address = netip.MustParseAddr("::2") },
		`{"f:spec":{"f:among":{}}}`:                   func(s *probeSpec) { s.Among[0] = netip.MustParseAddr("::2") },
		`{"f:spec":{"f:named":{"f:a":{}}}}`:           func(s *probeSpec) { s.Named["a"] = "c" },
		`{"f:spec":{"f:byAddress":{"f:::2":{}}}}`:     func(s *probeSpec) { s.ByAddress[netip.MustParseAddr("::2")] = 1 },
		`{"f:spec":{"f:pairs":{}}}`:                   func(s *probeSpec) { s.Pairs[0][1] = 3 },
		`{"f:spec":{"f:count":{}}}`:                   func(s *probeSpec) { s.Count = 1 },
		`{"f:spec":{"f:sum":{}}}`:                     func(s *probeSpec) { s.Sum.SetInt64(4) },
		`{"f:spec":{"f:any":{}}}`:                     func(s *probeSpec) { s.Any = "text" },
		`{"f:spec":{"f:deep":{"f:In":{}}}}`:           func(s *probeSpec) { s.Deep.In[0] = "b" },
		`{"f:spec":{"f:at":{},"f:named":{"f:b":{}}}}`: func(s *probeSpec) { s.At = s.At.Add(1); s.Named["b"] = "c" },
	} {
		changed := probes.Copy(live)
		change(&changed.Spec)
		m.Update(t.Context(), probes.Kind(), "", live, changed, "second")
		require.Len(t, changed.ManagedFields, 2, want)
		require.Equal(t, want, string(rawOf(changed.ManagedFields[1])))
	}
}

// TestLargeNumbersAreNotRounded checks that numbers that server-side apply can't represent are rejected.
func TestLargeNumbersAreNotRounded(t *testing.T) {
	probes, live := newProbe()
	m := New(func() []*kind.Kind { return []*kind.Kind{probes.Kind()} })
	said := map[string]any{"apiVersion": "lab.example.com/v1", "kind": "Probe", "metadata": map[string]any{"name": "a", "labels": map[string]any{"a": "b"}}}
	live.Spec.Any = 1e300
	_, err := m.Apply(t.Context(), probes.Kind(), "", live, said, "m", false)
	require.NoError(t, err)
	live.Spec.Count = math.MaxUint64
	_, err = m.Apply(t.Context(), probes.Kind(), "", live, said, "m", false)
	require.ErrorContains(t, err, "spec.count")
	require.ErrorContains(t, err, "up to 9223372036854775807")
	live.Spec.Count = 0
	live.Spec.Sum.Lsh(live.Spec.Sum, 70)
	_, err = m.Apply(t.Context(), probes.Kind(), "", live, said, "m", false)
	require.ErrorContains(t, err, "up to 9223372036854775807")
}
