package kubelet_test

import (
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/stretchr/testify/require"
	storagev1 "k8s.io/api/storage/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/kubelet/csi/csitest"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// fedora is a machine with SELinux.
var fedora = fstest.MapFS{
	"sys/fs/selinux/enforce":                     {Data: []byte("1")},
	"etc/selinux/config":                         {Data: []byte("# a comment\nSELINUX=enforcing\nSELINUXTYPE=targeted\n")},
	"etc/selinux/targeted/contexts/lxc_contexts": {Data: []byte("process = \"system_u:system_r:container_t:s0\"\nfile = \"system_u:object_r:container_file_t:s0\"\n")},
}

func newLabelled(t *testing.T, machine fstest.MapFS) *driven {
	n := newNode(t, runtimetest.New(runtimetest.Config{}))
	n.machine = machine
	d := drive(n, csitest.Config{})
	d.cp.Apply(`{apiVersion: storage.k8s.io/v1, kind: CSIDriver, metadata: {name: csitest.example.com}, spec: {seLinuxMount: true}}`)
	return d
}

// flags returns the mount_flags that the driver received since the previous call, by method.
func (d *driven) flags() map[string][]string {
	out := map[string][]string{}
	for _, c := range d.calls() {
		if r, ok := c.Request.(interface{ GetVolumeCapability() *spec.VolumeCapability }); ok {
			out[c.Method] = r.GetVolumeCapability().GetMount().GetMountFlags()
		}
	}
	return out
}

func TestVolumesAreMountedWithTheirLabel(t *testing.T) {
	const pods = `context="system_u:object_r:container_file_t:s0:c10,c20"`
	for name, tc := range map[string]struct {
		security string // of the pod
		driver   func(*storagev1.CSIDriver)
		machine  fstest.MapFS
		want     string
	}{
		"level":              {security: `seLinuxOptions: {level: "s0:c10,c20"}`, want: pods},
		"type is processes'": {security: `seLinuxOptions: {level: "s0:c10,c20", type: spc_t, role: r}, seLinuxChangePolicy: MountOption`, want: pods},
		"user":               {security: `seLinuxOptions: {level: "s0:c10,c20", user: staff_u}`, want: `context="staff_u:object_r:container_file_t:s0:c10,c20"`},
		"no level":           {security: `seLinuxOptions: {type: spc_t}`},
		"recursive":          {security: `seLinuxOptions: {level: "s0:c10,c20"}, seLinuxChangePolicy: Recursive`},
		"other driver":       {security: `seLinuxOptions: {level: "s0:c10,c20"}`, driver: func(d *storagev1.CSIDriver) { d.Spec.SELinuxMount = new(false) }},
		"no SELinux":         {security: `seLinuxOptions: {level: "s0:c10,c20"}`, machine: fstest.MapFS{"etc/selinux/config": fedora["etc/selinux/config"]}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				machine := tc.machine
				if machine == nil {
					machine = fedora
				}
				d := newLabelled(t, machine)
				if tc.driver != nil {
					controllertest.Mutate(d.cp, kind.CSIDriver, "", csitest.Name, tc.driver)
				}
				d.attach(d.volume("data", ", mountOptions: [noatime]"), "data")
				d.run(using("web", "data", "") + "  securityContext: {" + tc.security + "}\n")
				d.wait("web", ready)
				want := []string{"noatime"}
				if tc.want != "" {
					want = append(want, tc.want)
				}
				require.Equal(t, map[string][]string{"NodeStageVolume": want, "NodePublishVolume": want}, d.flags())
				require.Equal(t, tc.want == "", d.mount("web").SelinuxRelabel)
			})
		})
	}
}

// TestAVolumeHasOneLabel runs pods with different labels on one node. One of them was started before the kubelet mounted volumes with
// labels.
func TestAVolumeHasOneLabel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		labelled := func(name, level string) string {
			return using(name, "data", "") + `  securityContext: {seLinuxOptions: {level: "` + level + "\"}}\n"
		}
		d := newLabelled(t, fstest.MapFS{})
		d.attach(d.volume("data", ""), "data")
		d.run(labelled("old", "s0:c1"))
		d.wait("old", ready)
		d.stop()
		d.machine = fedora
		d.start()
		d.run(labelled("one", "s0:c1"))
		time.Sleep(10 * time.Second)
		require.Contains(t, said(d.node), `conflicting SELinux labels of volume data: "" and "system_u:object_r:container_file_t:s0:c1"`)
		require.True(t, d.mount("old").SelinuxRelabel)
		controllertest.Delete(d.cp, kind.Pod, "default", "old")
		d.wait("one", ready)
		require.False(t, d.mount("one").SelinuxRelabel)

		d.stop()
		d.start()
		d.run(labelled("same", "s0:c1"))
		d.wait("same", ready)
		d.run(labelled("other", "s0:c2"))
		time.Sleep(10 * time.Second)
		require.Contains(t, said(d.node), `conflicting SELinux labels of volume data: "system_u:object_r:container_file_t:s0:c1" and "system_u:object_r:container_file_t:s0:c2"`)
		for _, name := range []string{"one", "same"} {
			controllertest.Delete(d.cp, kind.Pod, "default", name)
		}
		d.wait("other", ready)
		d.flags()

		d.run(podOf("two", `containers:
- {name: a, image: app, command: [serve], volumeMounts: [{name: v, mountPath: /v}], securityContext: {seLinuxOptions: {level: "s0:c1"}}}
- {name: b, image: app, command: [serve], volumeMounts: [{name: v, mountPath: /v}], securityContext: {seLinuxOptions: {level: "s0:c2"}}}
volumes: [{name: v, persistentVolumeClaim: {claimName: data}}]`))
		time.Sleep(10 * time.Second)
		require.Contains(t, said(d.node), "multiple SELinux labels found")
		require.Empty(t, d.flags())
	})
}
