package clustercli

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestNodeFlagsAsPeopleTypeThem(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("KEELSON_SERVICES", "yes\r")
	t.Setenv("KEELSON_TOKEN", "abcdef.0123456789abcdef\r")
	n, err := parse(append(strings.Fields(joinFlags), "--data-dir=~/a", "--runtime=~/b", "--cni=$HOME/c", "--pod-manifest-path=~/d",
		"--image-credential-provider-config=~/e", "--image-credential-provider-bin-dir=~/f",
		"--address=10.0.0.1, fd00::1", "--pod-cidr=10.1.0.0/16, fd01::/64", "--eviction-soft-grace-period=nodefs.available=1d"))
	require.NoError(t, err)
	k := n.cfg.Node.Kubelet
	require.Equal(t, []string{home + "/a", home + "/b", home + "/c", home + "/d", home + "/e", home + "/f"},
		[]string{n.cfg.DataDir, n.runtime, n.cni, n.cfg.Node.StaticPodPath, k.ImageCredentialProviderConfig, k.ImageCredentialProviderBinDir})
	require.Equal(t, []string{"10.0.0.1", "fd00::1"}, []string{k.Address, k.SecondaryAddress})
	require.Len(t, n.podCIDRs, 2)
	require.Equal(t, 24*time.Hour, k.EvictionSoftGracePeriod["nodefs.available"])
	require.Equal(t, "abcdef.0123456789abcdef", n.cfg.Token)
	require.Empty(t, os.Getenv("KEELSON_TOKEN"), "a child would inherit it")
}

func TestResourceFlags(t *testing.T) {
	base := []string{"--join=https://127.0.0.1:6443", "--ca-hash=sha256:" + strings.Repeat("0", 64), "--name=n"}
	o, err := parse(append(base, "--kube-reserved=cpu=200m,memory=1Gi", "--eviction-hard=", "--eviction-soft=memory.available<1Gi, nodefs.available<15%",
		"--eviction-soft-grace-period=memory.available=1m30s", "--eviction-max-pod-grace-period=20"))
	require.NoError(t, err)
	c := o.cfg.Node.Kubelet
	require.Equal(t, "200m 1Gi", c.KubeReserved.Cpu().String()+" "+c.KubeReserved.Memory().String())
	require.Equal(t, map[string]string{}, c.EvictionHard, "no thresholds, rather than the defaults")
	require.Equal(t, map[string]string{"memory.available": "1Gi", "nodefs.available": "15%"}, c.EvictionSoft)
	require.Equal(t, map[string]time.Duration{"memory.available": 90 * time.Second}, c.EvictionSoftGracePeriod)
	require.Equal(t, 20*time.Second, c.EvictionMaxPodGracePeriod)

	var levels map[string]string
	require.ErrorContains(t, pairs(&levels, "<", func(s string) (string, error) { return s, nil })("memory.available=1Gi"), "want NAME<VALUE")
}
