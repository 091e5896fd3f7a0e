package sandbox

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestParseDestination(t *testing.T) {
	for text, want := range map[string]string{
		"10.1.2.3/16": "{10.1.0.0/16 0}", "10.0.0.7": "{10.0.0.7/32 0}", "10.0.0.7:443": "{10.0.0.7/32 443}",
		"[fe80::1%eth0]:53": "{fe80::1/128 53}", "::ffff:10.0.0.7": "{10.0.0.7/32 0}",
		"": "", "db.example": "", "10.0.0.7:0": "", "10.0.0.0/8:80": "",
	} {
		d, ok := ParseDestination(text)
		if require.Equal(t, want != "", ok, text); ok {
			require.Equal(t, want, fmt.Sprint(d))
		}
	}
}

func TestOtherKernelsCannotBeIsolated(t *testing.T) {
	network := func(runtime string) Network {
		const info = `{"runtimeType": %q, "runtimeSpec": {"linux": {"namespaces": [{"type": "network", "path": "/n"}]}}}`
		return ParseInfo(map[string]string{"info": fmt.Sprintf(info, runtime)}).Network
	}
	require.EqualValues(t, "/n", network("io.containerd.runc.v2"))
	for _, runtime := range []string{"io.containerd.runsc.v1", "io.containerd.kata.v2", ""} {
		require.ErrorContains(t, new(Firewall).Apply(t.Context(), network(runtime), nil), "needs containerd with runc")
	}
}

func TestRulesAllowOnlyDNSAtThePlatformAddressOfAzure(t *testing.T) {
	dns, _ := ParseDestination("168.63.129.16:53")
	f := &Firewall{Allowed: []Destination{dns}}
	require.Regexp(t, `168.63.129.16/32.* dport 53 accept(?s:.*)168.63.129.16/32.* goto deny`, f.rules(nil))
}
