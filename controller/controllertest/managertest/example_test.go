package managertest_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/dynamic"

	"github.com/keelson-dev/keelson/controller/controllertest/managertest"
)

// This test runs unmodified client-go code for more than an hour of virtual time. For a controller-runtime manager, deploy the result of
// [managertest.Manager] instead.
func Example() {
	var t *testing.T // the argument of your test function
	synctest.Test(t, testCleaner)
}

func testCleaner(t *testing.T) {
	cp := managertest.New(t, managertest.Config{})
	cp.Deploy(func(ctx context.Context, p managertest.Process) error {
		return runCleaner(ctx, dynamic.NewForConfigOrDie(p.REST))
	})
	cp.Apply(`{apiVersion: v1, kind: Secret, metadata: {name: scratch, namespace: default, labels: {temporary: "true"}}}`)
	secrets := secretsOf(dynamic.NewForConfigOrDie(cp.Test))

	time.Sleep(59 * time.Minute) // virtual time: returns at once
	_, err := secrets.Get(t.Context(), "scratch", metav1.GetOptions{})
	require.NoError(t, err)

	time.Sleep(2 * time.Minute)
	_, err = secrets.Get(t.Context(), "scratch", metav1.GetOptions{})
	require.ErrorContains(t, err, "not found")
}

// runCleaner is the code under test. It deletes temporary Secrets once an hour.
func runCleaner(ctx context.Context, c dynamic.Interface) error {
	temporary := metav1.ListOptions{LabelSelector: "temporary=true"}
	return wait.PollUntilContextCancel(ctx, time.Hour, false, func(ctx context.Context) (done bool, err error) {
		return false, secretsOf(c).DeleteCollection(ctx, metav1.DeleteOptions{}, temporary)
	})
}

func secretsOf(c dynamic.Interface) dynamic.ResourceInterface {
	return c.Resource(corev1.SchemeGroupVersion.WithResource("secrets")).Namespace("default")
}
