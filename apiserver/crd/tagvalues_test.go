package crd_test

import (
	"context"
	"fmt"
	"io"
	"net/netip"
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
	"sigs.k8s.io/yaml"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/store"
)

// checkTags returns the errors of Tagged and Export for a kind whose spec has one field, of sample's type.
func checkTags(sample any, tag string) (tagged, exported error) {
	spec := reflect.StructOf([]reflect.StructField{{Name: "A", Type: reflect.TypeOf(sample), Tag: reflect.StructTag(`json:"a,omitempty" ` + tag)}})
	return crd.CheckSpec(spec)
}

func TestEachSenselessTagIsAnError(t *testing.T) {
	for _, c := range []struct {
		sample    any
		tag, want string
	}{
		{[]string{}, `pattern:"^a"`, "tag pattern: it applies to the JSON types string, not to []string"},
		{"", `maximum:"3"`, "tag maximum: it applies to"},
		{0, `maxLength:"3"`, "tag maxLength: it applies to"},
		{map[string]int{}, `maxItems:"3"`, "tag maxItems: it applies to"},
		{[]string{}, `enum:"a,b"`, "tag enum: it applies to"},
		{"", `maxlength:"3"`, "did you mean maxLength?"},
		{"", `max_length:"3"`, "did you mean maxLength?"},
		{"", `patern:"a"`, "did you mean pattern?"},
		{"", `defualt:"a"`, "did you mean default?"}, //nolint:misspell // on purpose
		{0, `min:"1"`, "did you mean minimum?"},
		{[]pool{}, `listMapKey:"min"`, "did you mean listMapKeys?"},
		{0, `multipleOf:"2"`, "not supported"},
		{0, `minimum:1`, "malformed struct tag"},
		{"", `pattern:"\d"`, "backslashes doubled"},
		{0, `minimum:"1" minimum:"2"`, "given twice"},
		{0, `minimum:"5" maximum:"2"`, "minimum 5 is greater than maximum 2"},
		{0, `minimum:"0.5"`, "not an integer"},
		{0.0, `minimum:"NaN"`, "no number"},
		{"", `minLength:"-1"`, "not a non-negative integer"},
		{"", `enum:"duel, team"`, `" team" begins or ends with a space`},
		{0, `enum:"1,true"`, `"true" is not a JSON integer`},
		{"", `pattern:"("`, "regular expression"},
		{"", `format:"emial"`, "not an OpenAPI format"},
		{"", `message:"no"`, "needs a rule"},
		{0, `default:"many"`, "not a JSON integer"},
		{int8(0), `default:"300"`, "tag default"},
		{0, `default:"0" minimum:"1"`, "greater than or equal to 1"},
		{"", `default:"c" enum:"a,b"`, "Unsupported value"},
		{false, `default:"true"`, "could never be false"},
		{0, `default:"3"`, "would replace an explicit 0, which"},
		{0.0, `default:"0.5" minimum:"0"`, "would replace an explicit 0, which"},
		{"", `default:"a"`, `would replace an explicit ""`},
		{[]string{}, `default:"[\"a\"]"`, "would replace an explicit []"},
		{metav1.Duration{}, `default:"1h"`, `would replace an explicit "0s"`},
		{[]pool{}, `listMapKeys:"name"`, `no field "name", only [max min]`},
		{[]pool{}, `listType:"map"`, "x-kubernetes-list-map-keys"},
		{[]string{}, `listType:"bag"`, "Unsupported value"},
		{0, `scale:"replicas"`, "one in the status"},
		{"", `scale:"replicas"`, "on one integer"},
		{"", `selectable:"yes"`, "want true or false"},
		{"", `printColumn:"A,narrow"`, "want a heading"},
		{[]struct {
			B int `json:"b" printColumn:"B"`
		}{}, ``, "inside a list"},
		{struct {
			B int `json:"-" minimum:"1"`
		}{}, ``, "not a property"},
	} {
		err, _ := checkTags(c.sample, c.tag)
		require.ErrorContains(t, err, c.want, c.tag)
	}
	for tag, sample := range map[string]any{
		`yaml:"a" form:"a" role:"x" validate:"required" protobuf:"bytes,1" env:"A"`: "",
		`enum:",a" description:"A mode."`:                                           "",
		`pattern:"^[0-9]+%$" minimum:"0" default:"25%"`:                             &intstr.IntOrString{},
		`default:"true"`:                    new(bool),
		`default:"[\"a\"]" minItems:"1"`:    []string{},
		`listType:"set"`:                    []*string{},
		`format:"ipv4"`:                     &netip.Addr{},
		`default:"1h" rule:"self != '0s'"`:  &metav1.Duration{},
		`description:"A whole Pod as well"`: corev1.Pod{},
	} {
		tagged, exported := checkTags(sample, tag)
		require.NoError(t, tagged, tag)
		require.NoError(t, exported, tag)
	}
}

type jobSpec struct {
	Template corev1.PodTemplateSpec `json:"template"`
}

type jobStatus struct {
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}

func TestPodTemplatesAndConditionsMerge(t *testing.T) {
	plain := kind.Must(kind.Define[jobSpec, jobStatus]("example.com/v1", "Job"))
	for name, jobs := range map[string]kind.Type[*kind.Object[jobSpec, jobStatus]]{"plain": plain, "tagged": kind.Must(crd.Tagged(plain))} {
		t.Run(name, func(t *testing.T) {
			ctx, c := t.Context(), client.For(start(t, crd.Config{}, jobs.Kind()).client, jobs)
			j := jobs.New()
			j.Namespace, j.Name = "default", "j"
			for _, manager := range []string{"A", "B"} {
				j.Spec.Template.Labels = map[string]string{manager: "yes"}
				j.Spec.Template.Spec.Containers = []corev1.Container{{Name: manager, Ports: []corev1.ContainerPort{{ContainerPort: 53, Protocol: "TCP"}, {ContainerPort: 53, Protocol: "UDP"}}}}
				j.Status.Conditions = []metav1.Condition{{Type: manager, Status: metav1.ConditionTrue, Reason: "Done", LastTransitionTime: metav1.Now()}}
				_, err := c.Apply(ctx, j, client.ManagedBy(manager))
				require.NoError(t, err)
				_, err = c.ApplyStatus(ctx, j, client.ManagedBy(manager))
				require.NoError(t, err)
			}
			got, err := c.Get(ctx, "default", "j")
			require.NoError(t, err)
			require.Len(t, got.Spec.Template.Labels, 2)
			require.Len(t, got.Spec.Template.Spec.Containers, 2)
			require.Len(t, got.Status.Conditions, 2)
			if name == "plain" {
				return
			}
			for want, change := range map[string]func(*metav1.Condition){
				"status.conditions[1].status":             func(c *metav1.Condition) { c.Status = "Maybe" },
				"status.conditions[1].reason":             func(c *metav1.Condition) { c.Reason = "" },
				"status.conditions[1].lastTransitionTime": func(c *metav1.Condition) { c.LastTransitionTime = metav1.Time{} },
				"Duplicate value":                         func(c *metav1.Condition) { c.Type = "A" },
			} {
				bad := jobs.Copy(got)
				change(&bad.Status.Conditions[1])
				_, err := c.UpdateStatus(ctx, bad)
				require.True(t, apierrors.IsInvalid(err), err)
				require.ErrorContains(t, err, want)
			}
		})
	}
}

// TestObjectsStoredBeforeTheTagsStayUsable restarts a server with tags that a stored object violates.
func TestObjectsStoredBeforeTheTagsStayUsable(t *testing.T) {
	type spec struct {
		Size int32  `json:"size" minimum:"1"`
		Mode string `json:"mode,omitempty" enum:"duel,team" default:"duel"`
	}
	type untagged struct {
		Size int32  `json:"size"`
		Mode string `json:"mode,omitempty"`
	}
	type thing = kind.Object[spec, jobStatus]
	ctx, plain := t.Context(), kind.Must(kind.Define[spec, jobStatus]("example.com/v1", "Thing"))
	st, err := store.Open(ctx, store.Config{})
	require.NoError(t, err)
	defer func() { require.NoError(t, st.Close()) }()
	_, err = apiserver.New(st, apiserver.Config{Kinds: []*kind.Kind{plain.Kind()}})
	require.ErrorContains(t, err, "no effect (spec.size: minimum, spec.mode: enum, spec.mode: default): pass the kind to crd.Tagged")
	serve := func(things kind.AnyType, use func(client.Typed[*thing])) {
		s, err := apiserver.New(st, apiserver.Config{Kinds: []*kind.Kind{things.Kind()}})
		require.NoError(t, err)
		running, stop := context.WithCancel(ctx)
		done := make(chan error, 1)
		go func() { done <- s.Run(running) }()
		defer func() { stop(); require.NoError(t, <-done) }()
		use(client.For(s.Client(authn.System("test")), plain))
	}
	serve(kind.Must(kind.Define[untagged, jobStatus]("example.com/v1", "Thing")), func(c client.Typed[*thing]) {
		made, err := c.Create(ctx, &thing{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "a", Finalizers: []string{"example.com/f"}}})
		require.NoError(t, err)
		made = plain.Copy(made)
		made.Status.Conditions = []metav1.Condition{{Type: "Old", Status: "Maybe"}, {Type: "Old"}}
		_, err = c.UpdateStatus(ctx, made)
		require.NoError(t, err)
	})
	serve(kind.Must(crd.Tagged(plain)), func(c client.Typed[*thing]) {
		got, err := c.Patch(ctx, "default", "a", types.MergePatchType, []byte(`{"metadata": {"labels": {"a": "b"}}}`))
		require.NoError(t, err)
		require.Equal(t, spec{Mode: "duel"}, got.Spec)
		require.Len(t, got.Status.Conditions, 2)
		ready := &thing{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "a"}}
		_, err = c.Apply(ctx, ready, client.ManagedBy("other"), client.WithZero("spec.size"))
		require.NoError(t, err)
		_, err = c.MutateStatus(ctx, "default", "a", func(x *thing) error {
			x.Status.Conditions = []metav1.Condition{{Type: "Ready", Status: metav1.ConditionTrue, Reason: "Done", LastTransitionTime: metav1.Now()}}
			return nil
		})
		require.NoError(t, err)
		require.NoError(t, c.Delete(ctx, "default", "a"))
		_, err = c.Mutate(ctx, "default", "a", func(x *thing) error { x.Finalizers = nil; return nil })
		require.NoError(t, err)
		_, err = c.Get(ctx, "default", "a")
		require.True(t, apierrors.IsNotFound(err), err)
	})
}

func TestExportNamesWhatACRDCannotHave(t *testing.T) {
	type spec struct {
		Size *int32 `json:"size,omitempty" default:"1" printColumn:"Size" selectable:"true"`
	}
	plain := kind.Must(kind.Define[spec, struct{}]("example.com/v1", "Thing"))
	for _, k := range []*kind.Kind{plain.Kind(), kind.Must(crd.Tagged(plain)).Kind(), kind.Must(crd.Portable(kind.Must(crd.Tagged(plain)))).Kind()} {
		_, err := crd.Export(k)
		require.NoError(t, err)
	}
	for want, s := range map[string]kind.Strategy{
		"Strategy.Default":        {Default: func(kind.Instance) {}},
		"Strategy.Fields":         {Fields: map[string]func(kind.Instance) string{"spec.size": kind.Instance.GetName}},
		"Strategy.CreateOnUpdate": {CreateOnUpdate: true},
		"Strategy.Handlers":       {Handlers: map[string]kind.Handler{"log": {Get: func(context.Context, kind.Call) (io.ReadCloser, error) { return nil, nil }}}},
	} {
		_, err := crd.Export(kind.Must(crd.Tagged(plain.With(s))).Kind())
		require.ErrorContains(t, err, "a CRD cannot have "+want+":")
		_, err = crd.Portable(plain.With(s))
		require.ErrorContains(t, err, want)
	}
	_, err := crd.Tagged(plain.With(kind.Strategy{Columns: []kind.Column{{Name: "Other"}}}))
	require.ErrorContains(t, err, "use either")
	_, err = crd.Export(plain.Kind(), kind.Must(kind.Define[spec, struct{}]("example.com/v1", "Other")).Kind())
	require.ErrorContains(t, err, "not versions of one kind")
	_, err = crd.Export(kind.Must(kind.Define[spec, struct{}]("nodots/v1", "Thing")).Kind())
	require.ErrorContains(t, err, "at least one dot")
}

func ExampleExport() {
	type QueueSpec struct {
		Mode string `json:"mode,omitempty" enum:"fifo,lifo" default:"fifo" printColumn:"Mode"`
	}
	queues := kind.Must(crd.Portable(kind.Must(kind.Define[QueueSpec, struct{}]("example.com/v1", "Queue"))))
	definition, err := crd.Export(queues.Kind())
	if err != nil {
		fmt.Println(err)
		return
	}
	text, err := yaml.Marshal(definition.Spec.Versions[0].Schema.OpenAPIV3Schema.Properties["spec"])
	fmt.Println(definition.Name, err)
	fmt.Print(string(text))
	// Output:
	// queues.example.com <nil>
	// default:
	//   mode: fifo
	// properties:
	//   mode:
	//     default: fifo
	//     enum:
	//     - fifo
	//     - lifo
	//     type: string
	// type: object
}
