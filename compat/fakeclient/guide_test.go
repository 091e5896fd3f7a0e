package fakeclient

import (
	"context"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"

	"github.com/keelson-dev/keelson/controller/fake" // was sigs.k8s.io/controller-runtime/pkg/client/fake
)

func deploy(ctx context.Context, c client.Client, version string) error {
	d := &appsv1.Deployment{Namespace: "shop", Name: "web"}
	_, err := controllerutil.CreateOrUpdate(ctx, c, d, func() error {
		labels := map[string]string{"app": "web"}
		d.Spec.Selector = &metav1.LabelSelector{MatchLabels: labels}
		d.Spec.Template.Labels = labels
		d.Spec.Template.Spec.Containers = []corev1.Container{{Name: "web", Image: "web:" + version}}
		return nil
	})
	return err
}

func TestUpgrade(t *testing.T) {
	c := fake.NewClientBuilder().Build()
	for _, version := range []string{"v1", "v2"} {
		if err := deploy(t.Context(), c, version); err != nil {
			t.Fatal(err)
		}
	}
}
