package controllerruntime

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/envtest"
)

// wrongFlag is the environment variable that makes TestAssets a suite with a flag that is rejected.
const wrongFlag = "KEELSON_TEST_WRONG_FLAG"

// killed is the environment variable that makes TestAssets a suite that prints the addresses of the binaries, and is killed.
const killed = "KEELSON_TEST_KILLED"

// TestAssets starts envtest itself, with Keelson's binaries in place of its own.
func TestAssets(t *testing.T) {
	if name := os.Getenv(wrongFlag); name != "" {
		env := &envtest.Environment{}
		env.ControlPlane.GetAPIServer().Configure().Set(name, "x")
		_, err := env.Start()
		require.Error(t, err)
		return
	}
	if os.Getenv(killed) != "" {
		env := &envtest.Environment{}
		_, err := env.Start()
		require.NoError(t, err)
		fmt.Println(env.ControlPlane.APIServer.SecureServing.HostPort(), env.ControlPlane.Etcd.URL.Host)
		self, err := os.FindProcess(os.Getpid())
		require.NoError(t, err)
		require.NoError(t, self.Kill())
		select {}
	}
	out, err := exec.Command("go", "run", "github.com/keelson-dev/keelson/controller/controllertest/assets", "use", "1.37", "--bin-dir", t.TempDir(), "-p", "path").Output()
	require.NoError(t, err)
	t.Setenv("KUBEBUILDER_ASSETS", strings.TrimSpace(string(out)))
	start := func(t *testing.T) (*envtest.Environment, client.Client) {
		env := &envtest.Environment{CRDDirectoryPaths: []string{"testdata/crds"}, ErrorIfCRDPathMissing: true}
		config, err := env.Start()
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, env.Stop()) })
		c, err := client.New(config, client.Options{})
		require.NoError(t, err)
		return env, c
	}
	namespace := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "n"}}
	orphan := func() *corev1.ConfigMap {
		return &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: "n", Name: "owned", OwnerReferences: []metav1.OwnerReference{
			{APIVersion: "v1", Kind: "ConfigMap", Name: "owner", UID: "made-up"},
		}}}
	}

	t.Run("killed", func(t *testing.T) {
		suite := exec.Command(os.Args[0], "-test.run=^TestAssets$")
		suite.Env = append(os.Environ(), killed+"=1", "TMPDIR="+t.TempDir())
		out, _ := suite.Output()
		addresses := strings.Fields(string(out))
		require.Len(t, addresses, 2)
		for _, address := range addresses {
			require.Eventually(t, func() bool {
				conn, err := net.Dial("tcp", address)
				return err != nil || conn.Close() != nil
			}, time.Minute, 50*time.Millisecond, "%s is still served", address)
		}
	})

	t.Run("alone", func(t *testing.T) {
		env, c := start(t)
		ctx := t.Context()
		require.NoError(t, c.Create(ctx, newGame("duel")))
		require.NoError(t, c.Create(ctx, namespace.DeepCopy()))
		pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "n", Name: "p"}, Spec: corev1.PodSpec{
			ServiceAccountName: "absent", Containers: []corev1.Container{{Name: "c", Image: "i"}},
		}}
		require.NoError(t, c.Create(ctx, pod), "nobody looks for the service account")
		require.Empty(t, pod.Spec.Volumes)
		node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "node"}}
		require.NoError(t, c.Create(ctx, node))
		require.Equal(t, []corev1.Taint{{Key: corev1.TaintNodeNotReady, Effect: corev1.TaintEffectNoSchedule}}, node.Spec.Taints)

		reader, err := env.AddUser(envtest.User{Name: "reader", Groups: []string{"readers"}}, &rest.Config{})
		require.NoError(t, err)
		limited, err := client.New(reader.Config(), client.Options{})
		require.NoError(t, err)
		err = limited.Get(ctx, client.ObjectKeyFromObject(pod), pod)
		require.True(t, apierrors.IsForbidden(err), err)
		require.ErrorContains(t, err, `User "reader"`)

		etcd, err := clientv3.New(clientv3.Config{Endpoints: []string{env.ControlPlane.Etcd.URL.String()}, DialTimeout: time.Minute})
		require.NoError(t, err)
		defer func() { require.NoError(t, etcd.Close()) }()
		_, err = etcd.Put(ctx, "a", "b")
		require.NoError(t, err)
		got, err := etcd.Get(ctx, "a")
		require.NoError(t, err)
		require.Equal(t, "b", string(got.Kvs[0].Value))

		require.NoError(t, c.Create(ctx, orphan()))
		require.NoError(t, c.Delete(ctx, namespace.DeepCopy()))
		require.NoError(t, c.Get(ctx, client.ObjectKeyFromObject(orphan()), orphan()), "nobody collects it")
	})
	t.Run("reports why it cannot start", func(t *testing.T) {
		suite := exec.Command(os.Args[0], "-test.run=^TestAssets$")
		suite.Env = append(os.Environ(), wrongFlag+"=tracing-config-file")
		output, err := suite.CombinedOutput()
		require.NoError(t, err, string(output))
		saved, err := os.ReadFile(filepath.Join(os.Getenv("KUBEBUILDER_ASSETS"), "last-error.txt"))
		require.NoError(t, err)
		require.Contains(t, string(saved), "tracing-config-file: not supported")
		if runtime.GOOS == "linux" {
			require.Contains(t, string(output), "keelson: starting kube-apiserver v1.37")
			require.Contains(t, string(output), string(saved))
		}
	})
	t.Run("cleanup", func(t *testing.T) {
		t.Setenv("KEELSON_CONTROLLERS", "cleanup")
		_, c := start(t)
		gone := func(obj client.Object) func() bool {
			return func() bool { return apierrors.IsNotFound(c.Get(t.Context(), client.ObjectKeyFromObject(obj), obj)) }
		}
		require.NoError(t, c.Create(t.Context(), namespace.DeepCopy()))
		require.NoError(t, c.Create(t.Context(), orphan()))
		require.Eventually(t, gone(orphan()), time.Minute, 10*time.Millisecond)
		require.NoError(t, c.Delete(t.Context(), namespace.DeepCopy()))
		require.Eventually(t, gone(namespace.DeepCopy()), time.Minute, 10*time.Millisecond)
	})
}
