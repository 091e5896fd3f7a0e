package fake_test

import (
	"context"
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/controller/fake"
)

func ExampleClientBuilder() {
	settings := &corev1.ConfigMap{Namespace: "shop", Name: "settings", Immutable: new(true)}
	c := fake.NewClientBuilder().WithObjects(settings).Build()

	settings.Data = map[string]string{"color": "green"}
	err := c.Update(context.Background(), settings)
	fmt.Println(strings.Replace(err.Error(), " (", "\n(", 1))
	// Output:
	// ConfigMap "settings" is invalid: data: Forbidden: field is immutable when `immutable` is set
	// (a real API server would reject this too; to allow it in a test, pass a ConfigMap to the fake builder's WithoutValidation)
}
