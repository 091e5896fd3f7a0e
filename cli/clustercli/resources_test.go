package clustercli

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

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
