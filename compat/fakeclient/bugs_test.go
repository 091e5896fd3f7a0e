package fakeclient

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	upstream "sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"

	"github.com/keelson-dev/keelson/controller/fake"
)

// A scenario is a piece of a controller, with or without its bug, and the check that its unit test would make.
type scenario func(ctx context.Context, c client.Client, buggy bool) error

func TestPlantedBugs(t *testing.T) {
	for name, bug := range map[string]struct {
		run  scenario
		want string
	}{
		"a version in a selector":               {run: versionInSelector, want: "field is immutable"},
		"a fight with defaults":                 {run: fightWithDefaults, want: "the second pass updated"},
		"a long label":                          {run: longLabel, want: "must be no more than 63"},
		"a generation from before the write":    {run: earlyGeneration, want: "recorded generation 3, but the object has 4"},
		"a status that is sent with the create": {run: statusInCreate, want: "the status was dropped"},
		"stringData that is read back":          {run: readStringData, want: `read back ""`},
	} {
		t.Run(name, func(t *testing.T) {
			theirs := func() client.Client {
				return upstream.NewClientBuilder().WithObjects(running()).WithStatusSubresource(site()).Build()
			}
			ours := func() client.Client {
				return fake.NewClientBuilder().WithObjects(running()).WithStatusSubresource(site()).Build()
			}
			require.NoError(t, bug.run(t.Context(), theirs(), true), "controller-runtime's fake hides the bug")
			require.ErrorContains(t, bug.run(t.Context(), ours(), true), bug.want)
			require.NoError(t, bug.run(t.Context(), theirs(), false), "without the bug")
			require.NoError(t, bug.run(t.Context(), ours(), false), "without the bug")
		})
	}
}

func deployment(name string, labels map[string]string) *appsv1.Deployment {
	containers := []corev1.Container{{Name: "app", Image: "web:1"}}
	return &appsv1.Deployment{Namespace: "default", Name: name, Spec: appsv1.DeploymentSpec{
		Selector: &metav1.LabelSelector{MatchLabels: labels},
		Template: corev1.PodTemplateSpec{Labels: labels, Spec: corev1.PodSpec{Containers: containers}},
	}}
}

func running() *appsv1.Deployment {
	d := deployment("running", map[string]string{"app": "running"})
	d.Generation, d.Status.ObservedGeneration = 3, 3
	return d
}

func site() *unstructured.Unstructured {
	return &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": "example.com/v1", "kind": "Site",
		"metadata": map[string]any{"namespace": "default", "name": "a"}, "spec": map[string]any{"host": "a.example.com"},
	}}
}

// ensure creates a Deployment, or else updates its whole spec or only its containers' image.
func ensure(ctx context.Context, c client.Client, want *appsv1.Deployment, whole bool) (controllerutil.OperationResult, error) {
	d := &appsv1.Deployment{ObjectMeta: want.ObjectMeta}
	return controllerutil.CreateOrUpdate(ctx, c, d, func() error {
		if whole || d.ResourceVersion == "" {
			d.Spec = *want.Spec.DeepCopy()
		}
		d.Spec.Template.Spec.Containers[0].Image = want.Spec.Template.Spec.Containers[0].Image
		return nil
	})
}

func versionInSelector(ctx context.Context, c client.Client, buggy bool) error {
	for _, version := range []string{"v1", "v2"} {
		labels := map[string]string{"app": "web"}
		if buggy {
			labels["version"] = version
		}
		if _, err := ensure(ctx, c, deployment("web", labels), true); err != nil {
			return err
		}
	}
	return nil
}

func fightWithDefaults(ctx context.Context, c client.Client, buggy bool) error {
	want := deployment("web", map[string]string{"app": "web"})
	if _, err := ensure(ctx, c, want, buggy); err != nil {
		return err
	}
	result, err := ensure(ctx, c, want, buggy)
	if result != controllerutil.OperationResultNone {
		return errors.New("the second pass updated the Deployment again")
	}
	return err
}

func longLabel(ctx context.Context, c client.Client, buggy bool) error {
	name := strings.Repeat("long", 17)
	label := name[:63]
	if buggy {
		label = name
	}
	return c.Create(ctx, deployment(name, map[string]string{"app": label}))
}

func earlyGeneration(ctx context.Context, c client.Client, buggy bool) error {
	d := running()
	recorded := d.Generation
	d.Spec.Template.Spec.Containers[0].Image = "web:2"
	if err := c.Update(ctx, d); err != nil {
		return err
	}
	if !buggy {
		recorded = d.Generation
	}
	if recorded != d.Generation {
		return fmt.Errorf("recorded generation %d, but the object has %d", recorded, d.Generation)
	}
	return nil
}

func statusInCreate(ctx context.Context, c client.Client, buggy bool) error {
	s, pending := site(), map[string]any{"phase": "Pending"}
	s.Object["status"] = pending
	if err := c.Create(ctx, s); err != nil {
		return err
	}
	if !buggy {
		s.Object["status"] = pending
		if err := c.Status().Update(ctx, s); err != nil {
			return err
		}
	}
	if phase, _, _ := unstructured.NestedString(s.Object, "status", "phase"); phase != "Pending" {
		return errors.New("the status was dropped")
	}
	return nil
}

func readStringData(ctx context.Context, c client.Client, buggy bool) error {
	s := &corev1.Secret{Namespace: "default", Name: "db", Data: map[string][]byte{"password": []byte("example")}}
	read := func() string { return string(s.Data["password"]) }
	if buggy {
		s.Data, s.StringData = nil, map[string]string{"password": "example"}
		read = func() string { return s.StringData["password"] }
	}
	if err := c.Create(ctx, s); err != nil {
		return err
	}
	if read() != "example" {
		return fmt.Errorf("read back %q", read())
	}
	return nil
}
