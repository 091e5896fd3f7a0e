package kubelet

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"sigs.k8s.io/yaml"

	corev1 "k8s.io/api/core/v1"
)

func TestMemoryVolumes(t *testing.T) {
	const limited = `containers: [{name: a, resources: {limits: {memory: 1Mi, hugepages-2Mi: 4Mi}}}]`
	for _, tc := range []struct{ volume, spec, want, err string }{
		{`medium: Memory`, `containers: [{name: a}]`, "tmpfs mode=1777,size=1073741824", ""},
		{`medium: Memory`, limited, "tmpfs mode=1777,size=1048576", ""},
		{`{medium: Memory, sizeLimit: 1Ki}`, limited, "tmpfs mode=1777,size=1024", ""},
		{`{medium: Memory, sizeLimit: 2Gi}`, limited, "tmpfs mode=1777,size=1048576", ""},
		{`medium: Memory`, `containers: [{name: a, resources: {limits: {memory: 1Mi}}}, {name: b}]`, "tmpfs mode=1777,size=1073741824", ""},
		{`medium: Memory`, `{resources: {limits: {memory: 1Mi}}, containers: [{name: b}]}`, "tmpfs mode=1777,size=1048576", ""},
		{`medium: HugePages`, limited, "hugetlbfs mode=0777,pagesize=2097152", ""},
		{`medium: HugePages-2Mi`, limited, "hugetlbfs mode=0777,pagesize=2097152", ""},
		{`medium: HugePages-1Gi`, limited, "", "medium HugePages-1Gi: the pod needs a limit for that huge page size"},
	} {
		var e corev1.EmptyDirVolumeSource
		require.NoError(t, yaml.UnmarshalStrict([]byte(tc.volume), &e))
		kind, options, err := memoryMount(podWith(t, tc.spec), &e, machineOf1Gi)
		if tc.err != "" {
			require.ErrorContains(t, err, tc.err)
			continue
		}
		require.NoError(t, err)
		require.Equal(t, tc.want, kind+" "+options, "%s %s", tc.volume, tc.spec)
	}
}

func TestSizeLimit(t *testing.T) {
	v, _ := testVolumes(t, shelf{})
	pod := podWith(t, `volumes: [{name: v, emptyDir: {sizeLimit: 64Ki}}]`)
	again, err := v.prepare(t.Context(), pod)
	require.NoError(t, err)
	require.Zero(t, again, "plain processes take what they want")
	v.support = func(context.Context) (*features, error) { return &features{containers: true}, nil }
	again, err = v.prepare(t.Context(), pod)
	require.NoError(t, err)
	require.InDelta(t, time.Minute, time.Until(again), float64(30*time.Second))
	require.NoError(t, os.WriteFile(filepath.Join(v.path, "pods/u/volumes/v/big"), make([]byte, 128<<10), 0o600))
	_, err = v.prepare(t.Context(), pod)
	var full *exceeded
	require.ErrorAs(t, err, &full)
	require.Equal(t, `Usage of EmptyDir volume "v" exceeds the limit "64Ki".`, full.Error())
}
