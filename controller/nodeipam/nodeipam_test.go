package nodeipam

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func prefixes(text string) (out []netip.Prefix) {
	for f := range strings.FieldsSeq(text) {
		out = append(out, netip.MustParsePrefix(f))
	}
	return out
}

func TestFree(t *testing.T) {
	for _, tt := range []struct {
		whole string
		bits  int
		taken string
		from  int
		want  string // empty if there is none
	}{
		{"10.244.0.0/16", 24, "", 0, "10.244.0.0/24"},
		{"10.244.0.0/16", 24, "", 255, "10.244.255.0/24"},
		{"10.244.0.0/16", 24, "", 256, "10.244.0.0/24"},
		{"10.244.0.0/16", 24, "10.244.0.0/24 10.244.1.0/24 10.99.0.0/16", 0, "10.244.2.0/24"},
		{"10.244.0.0/16", 24, "10.244.255.0/24", 255, "10.244.0.0/24"},
		{"10.244.0.0/16", 24, "10.244.0.0/17", 0, "10.244.128.0/24"},
		{"10.244.0.0/16", 24, "10.244.0.64/26", 0, "10.244.1.0/24"},
		{"10.244.0.0/16", 24, "10.0.0.0/8", 0, ""},
		{"10.244.0.0/16", 24, "10.244.0.0/16", 0, ""},
		{"10.244.0.0/23", 24, "10.244.0.0/24 10.244.1.0/24", 1, ""},
		{"10.244.0.0/24", 24, "", 0, "10.244.0.0/24"},
		{"10.0.0.0/18", 22, "10.0.4.0/22", 1, "10.0.8.0/22"},
		{"fd00:10::/48", 64, "fd00:10::/64 10.244.0.0/16", 0, "fd00:10:0:1::/64"},
		{"fd00:10::/48", 64, "", 0xabcd, "fd00:10:0:abcd::/64"},
		{"fd00:10::/56", 64, "fd00:10::/57", 5, "fd00:10:0:80::/64"},
	} {
		p := pool{netip.MustParsePrefix(tt.whole), tt.bits}
		i, ok := p.free(prefixes(tt.taken), tt.from)
		got := ""
		if ok {
			got = p.block(i).String()
			require.Equal(t, i, p.index(p.block(i).Addr()))
		}
		require.Equal(t, tt.want, got, "%+v", tt)
	}
}

func TestConfigErrorsNameTheField(t *testing.T) {
	for _, tt := range []struct {
		cfg  Config
		want string
	}{
		{Config{}, "Ranges"},
		{Config{Ranges: prefixes("10.0.0.0/16 10.1.0.0/16")}, "one of IPv4 and one of IPv6"},
		{Config{Ranges: []netip.Prefix{{}}}, "Ranges[0]"},
		{Config{Ranges: prefixes("10.0.0.0/25")}, "IPv4Bits: nodes would get a /24 of 10.0.0.0/25, want /25 to /32"},
		{Config{Ranges: prefixes("10.0.0.0/8"), IPv4Bits: 25}, "want /8 to /24"},
		{Config{Ranges: prefixes("fd00::/32")}, "IPv6Bits: nodes would get a /64 of fd00::/32, want /32 to /48"},
	} {
		require.ErrorContains(t, tt.cfg.Validate(), tt.want)
	}
}

// TestNodes has more nodes than there are CIDRs.
func TestNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t)
		require.NoError(t, New(cp.Manager, Config{Ranges: prefixes("10.244.0.0/22 fd00::/60"), Reserved: prefixes("10.244.1.0/24")}))
		add := func(name string, has ...string) {
			n := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}}
			n.Spec.PodCIDRs = has
			controllertest.Create(cp, kind.Node, n)
		}
		ranges := func() string {
			cp.Idle()
			var out []string
			for _, n := range controllertest.List(cp, kind.Node, "") {
				if len(n.Spec.PodCIDRs) > 0 {
					require.Equal(t, n.Spec.PodCIDRs[0], n.Spec.PodCIDR)
				}
				out = append(out, n.Name+fmt.Sprint(n.Spec.PodCIDRs))
			}
			return strings.Join(out, " ")
		}
		add("a", "10.244.0.0/24")
		cp.Start()
		cp.Idle()
		add("b")
		cp.Idle()
		add("c")
		require.Equal(t, "a[10.244.0.0/24] b[10.244.2.0/24 fd00::/64] c[10.244.3.0/24 fd00:0:0:1::/64]", ranges())
		add("d")
		require.Contains(t, ranges(), " d[]")
		events := controllertest.List(cp, kind.Event, "default")
		require.Len(t, events, 1)
		require.Equal(t, "CIDRNotAvailable", events[0].Reason)
		controllertest.Delete(cp, kind.Node, "", "b")
		require.Equal(t, "a[10.244.0.0/24] c[10.244.3.0/24 fd00:0:0:1::/64] d[10.244.2.0/24 fd00:0:0:2::/64]", ranges())
	})
}
