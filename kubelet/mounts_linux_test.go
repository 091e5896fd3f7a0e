package kubelet

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

func ownerAndMode(t *testing.T, name string) string {
	info, err := os.Stat(name)
	require.NoError(t, err)
	st := info.Sys().(*syscall.Stat_t)
	return fmt.Sprintf("%d:%d %v", st.Uid, st.Gid, info.Mode())
}

func needRoot(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can change the owners of files")
	}
}

func TestNestedMounts(t *testing.T) {
	v, _ := testVolumes(t, shelf{map[string]map[string]string{"cm": {"a": "1"}}, map[string]map[string][]byte{"sec": {"key": []byte("s")}}})
	k := &Kubelet{volumes: v, root: v.root, config: Config{Root: v.path}}
	pod := podWith(t, `
volumes:
- {name: cm, configMap: {name: cm, items: [{key: a, path: ./conf//a}]}}
- {name: sec, secret: {secretName: sec}}
- {name: absent, configMap: {name: absent, optional: true}}
- {name: e, emptyDir: {}}
containers:
- name: c
  terminationMessagePath: /etc/app/message
  volumeMounts:
  - {name: e, mountPath: /etc/app/tls/cache/deep, subPath: data/}
  - {name: sec, mountPath: /etc/app/tls}
  - {name: cm, mountPath: /etc/app/}
  - {name: sec, mountPath: /etc/app/conf/key, subPath: ./key}
  - {name: e, mountPath: /etc/application}
  - {name: absent, mountPath: /opt, subPath: none}
  - {name: e, mountPath: /opt/inner}`)
	_, err := v.prepare(t.Context(), pod)
	require.NoError(t, err)
	mounts, err := k.mounts(t.Context(), pod, &pod.Spec.Containers[0], 0, &features{}, nil)
	require.NoError(t, err)
	_, err = v.prepare(t.Context(), pod)
	require.NoError(t, err)
	at := map[string]string{}
	for _, m := range mounts {
		at[m.ContainerPath] = m.HostPath
	}
	for _, dir := range []string{at["/etc/app/"] + "/tls", at["/etc/app/tls"] + "/cache/deep", at["/opt"] + "/inner", at["/etc/application"] + "/data"} {
		require.DirExists(t, dir)
	}
	for _, file := range []string{"conf/a", "conf/key", "message"} {
		require.FileExists(t, at["/etc/app/"]+"/"+file)
	}
	require.NoDirExists(t, at["/etc/app/"]+"/tls/cache", "it is inside the Secret")
	require.NoDirExists(t, at["/etc/app/"]+"/lication")
}

func TestSubPathExprNeedsValues(t *testing.T) {
	_, err := subPathOf(&corev1.VolumeMount{SubPathExpr: "$(EMPTY)"}, func(string) (string, bool) { return "", true })
	require.ErrorContains(t, err, "missing value for EMPTY")
}

func TestOwnersOfTokens(t *testing.T) {
	needRoot(t)
	for spec, want := range map[string]string{
		`containers: [{name: a}]`:                                                    "0:0 -rw-r--r--",
		`containers: [{name: a}], securityContext: {runAsUser: 1000}`:                "1000:0 -rw-------",
		`containers: [{name: a}], securityContext: {fsGroup: 2000}`:                  "0:2000 -rw-r-----",
		`containers: [{name: a}], securityContext: {runAsUser: 1000, fsGroup: 2000}`: "1000:2000 -rw-r-----",

		`containers: [{name: a, securityContext: {runAsUser: 7}}]`:                                             "7:0 -rw-------",
		`containers: [{name: a, securityContext: {runAsUser: 7}}], initContainers: [{name: b}]`:                "0:0 -rw-r--r--",
		`containers: [{name: a, securityContext: {runAsUser: 7}}, {name: b}], securityContext: {runAsUser: 8}`: "0:0 -rw-r--r--",
	} {
		v, _ := testVolumes(t, shelf{map[string]map[string]string{"cm": {"ca": "1"}}, nil})
		pod := podWith(t, `{volumes: [{name: t, projected: {sources: [{serviceAccountToken: {path: token}}, {configMap: {name: cm}}]}}], `+spec+`}`)
		_, err := v.prepare(t.Context(), pod)
		require.NoError(t, err)
		dir := filepath.Join(v.path, "pods/u/volumes/t")
		require.Equal(t, want, ownerAndMode(t, dir+"/token"), spec)
		require.Regexp(t, `^0:\d+ -rw-r--r--$`, ownerAndMode(t, dir+"/ca"), spec)
	}
}

func TestFSGroupIsAppliedOnce(t *testing.T) {
	needRoot(t)
	v, _ := testVolumes(t, shelf{})
	disk := t.TempDir()
	require.NoError(t, os.Mkdir(disk+"/caf\351", 0o700))
	v.places = map[string]place{"u/disk": {outside: disk}}
	pod := podWith(t, `{securityContext: {fsGroup: 2000}, volumes: [{name: e, emptyDir: {}}, {name: disk, persistentVolumeClaim: {claimName: c}}]}`)
	dirs := []string{disk, disk + "/caf\351", v.path + "/pods/u/volumes/e"}
	prepare := func(want string) {
		_, err := v.prepare(t.Context(), pod)
		require.NoError(t, err)
		for _, dir := range dirs {
			require.Regexp(t, want, ownerAndMode(t, dir), dir)
			require.NoError(t, os.Chmod(dir, fs.FileMode(0o700))) // as PostgreSQL does
		}
	}
	prepare("^0:2000 dgrwxrwx")
	prepare("^0:2000 drwx------")
	v.ready, pod.Status.PodIP = nil, "10.0.0.5" // the kubelet restarts
	prepare("^0:2000 drwx------")
	v.ready, pod.Status.PodIP = nil, "" // the machine reboots
	prepare("^0:2000 dgrwxrwx")
}
