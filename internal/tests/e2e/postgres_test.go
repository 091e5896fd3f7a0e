package e2e_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/kubelet"
	"github.com/keelson-dev/keelson/kubelet/csi/csitest"
	"github.com/keelson-dev/keelson/runtime/cri"
)

// A database is created by its first start, and reused by later starts. PostgreSQL refuses to run as root.
const postgres = `
apiVersion: v1
kind: Service
metadata: {name: db}
spec: {clusterIP: None, selector: {app: db}, ports: [{port: 5432}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  serviceName: db
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      securityContext: {%s}
      containers:
      - name: postgres
        image: %s
        env:
        - {name: PATH, value: "%s:/usr/bin:/bin"}
        - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
        command: [sh, -ec]
        args:
        - |
          if ! test -s /data/pg/PG_VERSION; then
            initdb --username=app --auth=trust --no-sync --encoding=UTF8 --locale=C /data/pg
            echo host all all all trust >>/data/pg/pg_hba.conf
          fi
          chmod 700 /data/pg # where the volume is given to a group, all in it is
          exec postgres -D /data/pg -k /data -c "listen_addresses=$POD_IP"
        readinessProbe: {periodSeconds: 1, exec: {command: [sh, -c, 'pg_isready -U app -h "$POD_IP"']}}
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
`

// Disks that any node can attach, one node at a time.
const diskClass = `
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: disks, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: ` + csitest.Name + `
allowVolumeExpansion: true
parameters: {csi.storage.k8s.io/fstype: ext4}
`

const postgresImage = "example.com/postgres:1"

func TestPostgresKeepsItsRows(t *testing.T) {
	testenv.Long(t)
	t.Parallel() // it waits for clocks
	keepsItsRows(t, keelson.NodeConfig{Name: "n1"}, func(d *database) {
		// In the pod, where the PID is the server's; it may not respond.
		_, _ = d.psql("copy (select) to program 'kill -9 $(head -n 1 postmaster.pid)'")
	})
}

func TestPostgresMoves(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	moves(t, (*database).grow, keelson.NodeConfig{Name: "n1"}, keelson.NodeConfig{Name: "n2"})
}

// TestPostgresOnContainerd does both with an image of this machine's PostgreSQL. See TestPodsOnContainerd.
func TestPostgresOnContainerd(t *testing.T) {
	endpoint := runtimeEndpoint(t)
	programs, dir := postgresPrograms(t), t.TempDir()
	run := func(name string, args ...string) {
		out, err := exec.Command(name, args...).CombinedOutput()
		require.NoError(t, err, "%s %s: %s", name, args, out)
	}
	ctr := func(args ...string) {
		run("ctr", append([]string{"--address", strings.TrimPrefix(endpoint, "unix://"), "--namespace", "k8s.io"}, args...)...)
	}
	files := []string{dir, postgresImage, "/etc/passwd", "/usr/share/postgresql"}
	for _, program := range []string{"postgres", "initdb", "pg_isready"} {
		files = append(files, filepath.Join(programs, program))
	}
	for _, library := range []string{"plpgsql.so", "dict_snowball.so"} {
		files = append(files, filepath.Join(programs, "../lib", library))
	}
	run("../../../.ci/busybox", files...)
	containers, err := cri.Dial(t.Context(), endpoint, cri.Config{SharedMachine: true})
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, containers.RemoveImage(context.Background(), &runtimeapi.ImageSpec{Image: postgresImage}))
		require.NoError(t, containers.Close(context.Background()))
	})
	ctr("images", "import", filepath.Join(dir, "image.tar"))
	require.Eventually(t, func() bool { // otherwise the first pod pulls from a registry
		found, err := containers.ImageStatus(t.Context(), &runtimeapi.ImageSpec{Image: postgresImage}, false)
		return err == nil && found.Image != nil
	}, time.Minute, 10*time.Millisecond)

	node := func(name string) keelson.NodeConfig {
		return keelson.NodeConfig{Name: name, Runtime: containers, Kubelet: kubelet.Config{CgroupDriver: "cgroupfs"}}
	}
	t.Run("keeps its rows", func(t *testing.T) {
		t.Parallel()
		keepsItsRows(t, node("database"), func(d *database) {
			_, id, _ := strings.Cut(d.pod.Status.ContainerStatuses[0].ContainerID, "://")
			ctr("tasks", "kill", "--signal", "SIGKILL", id)
		})
	})
	t.Run("moves", func(t *testing.T) {
		t.Parallel()
		moves(t, func(*database) {}, node("disks-1"), node("disks-2")) // expansion takes the kubelet a minute with any runtime
	})
}

// keepsItsRows checks that a real database in a claim of the default class keeps its rows, whatever stops its processes, its pod, its
// StatefulSet or its cluster.
func keepsItsRows(t *testing.T, node keelson.NodeConfig, kill func(*database)) {
	d := newDatabase(t, keelson.Config{DataDir: t.TempDir(), Nodes: []keelson.NodeConfig{node}})
	d.start()
	d.apply(d.manifest)
	d.note("created", anyPod)

	kill(d)
	d.note("killed", func(p *corev1.Pod) bool { return p.Status.ContainerStatuses[0].RestartCount > 0 })

	d.deletePod()
	d.note("deleted", d.another())

	uid := d.pod.UID
	d.stop()
	d.config.StopPods = true
	d.start()
	d.note("adopted", func(p *corev1.Pod) bool { return p.UID == uid })

	d.grow()
	require.NoError(t, client.For(d.cluster.Client(), kind.StatefulSet).Delete(t.Context(), d.pod.Namespace, "db"))
	another := d.another()
	d.apply(d.manifest)
	d.note("made again", another)
}

// moves checks the same with the disks of a storage driver, after an action on the database's first node.
func moves(t *testing.T, first func(*database), nodes ...keelson.NodeConfig) {
	disks := csitest.New(csitest.Config{Dir: t.TempDir(), Links: os.Getuid() != 0})
	config := withDisks(disks)
	config.DataDir, config.StopPods = t.TempDir(), true
	config.Nodes = nodes
	d := newDatabase(t, config)
	d.start()
	d.apply([]byte(diskClass))
	d.apply(d.manifest)
	d.note("created", anyPod)
	first(d)

	from := d.pod.Spec.NodeName
	_, err := client.For(d.cluster.Client(), kind.Node).Mutate(t.Context(), "", from, func(n *corev1.Node) error { n.Spec.Unschedulable = true; return nil })
	require.NoError(t, err)
	d.deletePod()
	d.note("moved", d.another())
	require.NotEqual(t, from, d.pod.Spec.NodeName)
	require.Empty(t, disks.Torn())
}

// database is a cluster with a PostgreSQL server, and the rows that it must contain.
type database struct {
	t        *testing.T
	programs string
	manifest []byte
	config   keelson.Config
	cluster  *keelson.Cluster
	stop     func()
	pod      *corev1.Pod
	notes    []string
}

// postgresPrograms returns the directory of this machine's PostgreSQL binaries.
func postgresPrograms(t *testing.T) string {
	t.Helper()
	found, err := filepath.Glob("/usr/lib/postgresql/*/bin")
	require.NoError(t, err)
	if len(found) == 0 {
		t.Skip("this machine has no PostgreSQL: apt-get install postgresql")
	}
	return found[len(found)-1]
}

func newDatabase(t *testing.T, config keelson.Config) *database {
	t.Helper()
	d := &database{t: t, programs: postgresPrograms(t), config: config}
	user := ""
	if os.Getuid() == 0 {
		user = "runAsUser: 65534, fsGroup: 65534"
	}
	d.manifest = fmt.Appendf(nil, postgres, user, postgresImage, d.programs)
	t.Cleanup(func() {
		d.stop()
		if !d.config.StopPods { // it failed half-way, and processes are left
			d.config.StopPods = true
			d.start()
			require.NoError(t, d.cluster.Ready(context.Background()))
			d.stop()
		}
	})
	return d
}

func (d *database) start() { d.cluster, d.stop = startStoppable(d.t, d.config) }

func (d *database) apply(manifest []byte) {
	d.t.Helper()
	_, err := client.Apply(d.t.Context(), d.cluster.Client(), d.cluster.Kinds(), manifest)
	require.NoError(d.t, err)
}

func (d *database) psql(sql string) (string, error) {
	out, err := exec.CommandContext(d.t.Context(), filepath.Join(d.programs, "psql"), "-qAt", "-h", d.pod.Status.PodIP, "-U", "app", "-c", sql, "postgres").CombinedOutput()
	return string(out), err
}

func anyPod(*corev1.Pod) bool { return true }

// another matches any pod but the current one.
func (d *database) another() func(*corev1.Pod) bool {
	uid := d.pod.UID
	return func(p *corev1.Pod) bool { return p.UID != uid }
}

func (d *database) deletePod() {
	d.t.Helper()
	require.NoError(d.t, client.For(d.cluster.Client(), kind.Pod).Delete(d.t.Context(), d.pod.Namespace, d.pod.Name, client.GracePeriod(0)))
}

// note waits until the expected pod is ready, writes a row, and checks that all other rows exist.
func (d *database) note(what string, meant func(*corev1.Pod) bool) {
	d.t.Helper()
	d.pod = waitPod(d.t.Context(), d.t, d.cluster.Client(), "db-0", meant)
	out, err := d.psql("create table if not exists notes (n serial, what text); insert into notes (what) values ('" + what + "'); select what from notes order by n")
	require.NoError(d.t, err, "%s", out)
	d.notes = append(d.notes, what)
	at := strings.Index(out, d.notes[0]) // the server also reports that the table exists
	require.GreaterOrEqual(d.t, at, 0, "%s", out)
	require.Equal(d.t, strings.Join(d.notes, "\n")+"\n", out[at:])
}

// grow doubles the claim, and waits until the volume has been expanded.
func (d *database) grow() {
	d.t.Helper()
	claims, size := client.For(d.cluster.Client(), kind.PersistentVolumeClaim), resource.MustParse("2Gi")
	_, err := claims.Mutate(d.t.Context(), d.pod.Namespace, "data-db-0", func(c *corev1.PersistentVolumeClaim) error {
		c.Spec.Resources.Requests[corev1.ResourceStorage] = size
		return nil
	})
	require.NoError(d.t, err)
	require.Eventually(d.t, func() bool {
		c, err := claims.Get(d.t.Context(), d.pod.Namespace, "data-db-0")
		return err == nil && c.Status.Capacity.Storage().Cmp(size) == 0
	}, 2*time.Minute, 100*time.Millisecond)
}
