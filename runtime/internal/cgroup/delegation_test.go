package cgroup

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLocate(t *testing.T) {
	for name, test := range map[string]struct {
		membership, mounts string
		want               Group
		unit               string
	}{
		"v2, in the subgroup": {
			membership: "0::/system.slice/a.service/keelson-agent\n",
			mounts:     "30 23 0:26 / /sys/fs/cgroup rw shared:4 - cgroup2 cgroup2 rw,nsdelegate\n",
			want:       Group{V1: map[string]string{}, V2: "/sys/fs/cgroup/system.slice/a.service/keelson-agent"},
			unit:       "a.service",
		},
		"hybrid": {
			membership: "3:cpu,cpuacct:/\n2:cpuset:/x\n1:name=systemd:/b.scope\n4:memory:/m\n0::/b.scope\n",
			mounts: "1 0 0:1 / /c/cpu,cpuacct rw - cgroup cgroup rw,cpu,cpuacct\n1 0 0:2 / /c/cpuset rw - cgroup cgroup rw,cpuset\n" +
				"1 0 0:3 / /c/my\\040memory rw - cgroup cgroup rw,memory\n1 0 0:4 / /c/unified rw - cgroup2 none rw\n",
			want: Group{
				V1: map[string]string{cpu: "/c/cpu,cpuacct", cpuacct: "/c/cpu,cpuacct", memory: "/c/my memory/m"},
				V2: "/c/unified/b.scope",
			},
			unit: "b.scope",
		},
		"part of a hierarchy is mounted": {
			membership: "2:pids:/docker/1/app\n1:memory:/docker/12\n",
			mounts:     "1 0 0:1 /docker/1 /c/pids rw - cgroup cgroup rw,pids\n1 0 0:2 /docker/1 /c/memory rw - cgroup cgroup rw,memory\n",
			want:       Group{V1: map[string]string{pids: "/c/pids/app"}},
		},
		"outside of the cgroup namespace": {
			membership: "0::/../other\n",
			mounts:     "1 0 0:1 / /c rw - cgroup2 none rw\n",
			want:       Group{V1: map[string]string{}},
		},
	} {
		m := parseMembership(test.membership)
		require.Equal(t, &test.want, m.locate(test.mounts), name)
		unit, _ := m.unit()
		require.Equal(t, test.unit, unit, name)
	}
}

func FuzzLocate(f *testing.F) {
	f.Add("1:pids:/a\n0::/b\n", "1 0 0:1 / /c rw - cgroup cgroup rw,pids\n")
	f.Fuzz(func(t *testing.T, membership, mounts string) {
		require.NotNil(t, parseMembership(membership).locate(mounts))
	})
}

func TestPlanWithoutController(t *testing.T) {
	_, _, err := (&Group{V2: t.TempDir()}).plan("c", Limits{Memory: 1})
	require.ErrorContains(t, err, "no memory controller")
}

func TestCheckUnit(t *testing.T) {
	for _, test := range []struct {
		unit, properties string
		v2               bool
		want             string
	}{
		{"a.service", "", true, ""},
		{"a.service", "LoadState=not-found Delegate=no", true, ""},
		{"a.scope", "LoadState=loaded Delegate=no", false, "Delegate=yes"},
		{"a.service", "LoadState=loaded Delegate=yes KillMode=mixed", true, ""},
		{"a.service", "LoadState=loaded Delegate=yes KillMode=process", false, ""},
		{"a.service", "LoadState=loaded Delegate=yes KillMode=process", true, "DelegateSubgroup=keelson-agent"},
		{"a.service", "LoadState=loaded Delegate=yes KillMode=process DelegateSubgroup=keelson-agent", true, ""},
	} {
		if err := checkUnit(test.unit, test.properties, test.v2); test.want == "" {
			require.NoError(t, err, test.properties)
		} else {
			require.ErrorContains(t, err, test.want, test.properties)
		}
	}
}
