package clustercli

import (
	"context"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/cli"
	"github.com/keelson-dev/keelson/cli/internal/cmdline"
)

func TestAppHasEveryFieldOfCLI(t *testing.T) {
	for field := range reflect.TypeFor[cli.App]().Fields() {
		var app App
		value := reflect.ValueOf(&app).Elem().FieldByName(field.Name)
		require.True(t, value.IsValid(), "App lacks %s", field.Name)
		fill(value)
		if field.Name == "Config" {
			require.Same(t, &app.Config.DataDir, &app.program().Config.DataDir)
			continue
		}
		passed := reflect.ValueOf(app.program()).Elem().FieldByName(field.Name)
		require.True(t, passed.IsValid() && !passed.IsZero(), "App.%s is not passed on", field.Name)
		if field.Name != "Started" { // it takes a keelson.Cluster
			require.Equal(t, field.Type, value.Type())
		}
	}
}

// fill makes a value differ from zero.
func fill(v reflect.Value) {
	switch v.Kind() {
	case reflect.String:
		v.SetString("x")
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
	case reflect.Func:
		v.Set(reflect.MakeFunc(v.Type(), nil))
	case reflect.Struct:
		fill(v.Field(0))
	default:
		v.Set(reflect.ValueOf(1).Convert(v.Type()))
	}
}

func TestBuiltInKindsAndCRDs(t *testing.T) {
	jobs := kind.Must(kind.Define[struct{}, struct{}]("a.example.com/v1", "Job"))
	cluster, err := keelson.New(keelson.Config{Listen: "127.0.0.1:0", Kinds: []*kind.Kind{jobs.Kind()}})
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- cluster.Run(ctx) }()
	defer func() {
		cancel()
		require.NoError(t, <-ended)
	}()
	kubeconfig, err := cluster.Kubeconfig(ctx)
	require.NoError(t, err)
	path := filepath.Join(t.TempDir(), "kubeconfig")
	require.NoError(t, kubeconfig.Write(path))
	do := func(line, input string) string {
		var out, problems strings.Builder
		root := New(App{}).Root
		root.SetIn(strings.NewReader(input))
		root.SetOut(&out)
		root.SetErr(&problems)
		require.Zero(t, cmdline.Execute(ctx, root, strings.Fields(line+" --kubeconfig "+path)), "%s: %s", line, &problems)
		return out.String()
	}

	require.Contains(t, do("apply -f -", `
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: widgets, kind: Widget, shortNames: [wd], categories: [all]}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]
---
{apiVersion: example.com/v1, kind: Widget, metadata: {name: w}, spec: {removed: 1, size: 9007199254740992}}
---
{apiVersion: a.example.com/v1, kind: Job, metadata: {name: own}}
`), "widget.example.com/w created")
	do("wait crd/widgets.example.com --for=condition=Established", "")
	do("apply -f -", "{apiVersion: example.com/v1, kind: Widget, metadata: {name: w}, spec: {size: 9007199254740993}}")
	require.Equal(t, `{"size":9007199254740993}`, do("get wd/w -o jsonpath={.spec}", ""), "as floats, the two sizes are equal")
	require.Contains(t, do("get all -o name", ""), "widget.example.com/w\n")
	require.Empty(t, do("get jobs -o name", ""), "as in kubectl, the built-in kind wins")
	require.Equal(t, "job.a.example.com/own\n", do("get jobs.a.example.com -o name", ""))

	template := func(containers string) string {
		return "{apiVersion: v1, kind: PodTemplate, metadata: {name: t}, template: {spec: {containers: [" + containers + "]}}}"
	}
	do("apply -f -", template("{name: a, image: one:1}, {name: b, image: one:1}"))
	do("apply -f -", template("{name: a, image: two}"))
	containers := do("get podtemplate/t -o jsonpath={.template.spec.containers[*]['image','imagePullPolicy']}", "")
	require.Equal(t, "two IfNotPresent", containers, "a list that was replaced would have the default of the new image, Always")
}
