package kind_test

import (
	"context"
	"io"
	"testing"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

type diskSpec struct {
	Hosts []string `json:"hosts,omitempty"`
}

type disk = kind.Object[diskSpec, struct{}]

func TestObjectsAndListsAreRuntimeObjects(t *testing.T) {
	disks := kind.Must(kind.Define[diskSpec, struct{}]("example.com/v1", "Disk"))
	scheme := runtime.NewScheme()
	require.NoError(t, disks.AddToScheme(scheme))
	require.NoError(t, disks.AddToScheme(scheme), "a second time")
	list, err := scheme.New(disks.Kind().GroupVersionKind().GroupVersion().WithKind("DiskList"))
	require.NoError(t, err)

	d := &disk{Spec: diskSpec{Hosts: []string{"a"}}}
	require.NoError(t, meta.SetList(list, []runtime.Object{d}))
	copied, one := list.DeepCopyObject(), d.DeepCopyObject()
	d.Spec.Hosts[0] = "changed"
	items, err := meta.ExtractList(copied)
	require.NoError(t, err)
	require.Equal(t, []runtime.Object{&disk{Spec: diskSpec{Hosts: []string{"a"}}}}, items)
	require.Equal(t, items[0], one)

	other := kind.Must(kind.Define[struct{}, struct{}]("example.com/v1", "Disk"))
	require.ErrorContains(t, other.AddToScheme(scheme), "already has")
}

func TestEveryTypeRegistersItsOwnList(t *testing.T) {
	disks := kind.Must(kind.Define[diskSpec, struct{}]("example.com/v1", "Disk"))
	identity := kind.Kind{Group: "example.com", Version: "v1", Name: "Disk"}
	for _, c := range []struct {
		add  func(*runtime.Scheme) error
		want runtime.Object
	}{
		{add: disks.ClusterScoped().With(kind.Strategy{}).AddToScheme, want: &kind.List[*disk]{}},
		{add: kind.Must(kind.Describe[*disk](identity)).AddToScheme, want: &kind.List[*disk]{}},
		{add: kind.Must(kind.Dynamic(*disks.Kind())).AddToScheme, want: &kind.List[*unstructured.Unstructured]{}},
		{add: kind.Untyped(disks.Kind()).AddToScheme, want: &kind.List[kind.Instance]{}},
	} {
		scheme := runtime.NewScheme()
		require.NoError(t, c.add(scheme))
		list, err := scheme.New(disks.Kind().GroupVersionKind().GroupVersion().WithKind("DiskList"))
		require.NoError(t, err)
		require.IsType(t, c.want, list)
	}
}

func TestStructThatEmbedsObjectIsCopiedWhole(t *testing.T) {
	type outer struct {
		disk
		Extra []string `json:"extra"`
	}
	outers := kind.Must(kind.Describe[*outer](kind.Kind{Group: "example.com", Version: "v1", Name: "Outer"}))
	o := &outer{Extra: []string{"a"}}
	require.Equal(t, o, outers.Copy(o))
	require.ErrorContains(t, outers.AddToScheme(runtime.NewScheme()), "its own DeepCopyObject")
}

func TestHandlersAreChecked(t *testing.T) {
	serve := func(context.Context, kind.Call) (io.ReadCloser, error) { return nil, nil }
	disks := kind.Must(kind.Define[diskSpec, struct{}]("example.com/v1", "Disk"))
	_, err := kind.NewSet(disks.With(kind.Strategy{Handlers: map[string]kind.Handler{"a/b": {Get: serve}, "status": {Get: serve}, "log": {}}}).Kind())
	require.ErrorContains(t, err, `"a/b" is not a valid subresource name`)
	require.ErrorContains(t, err, `serves the subresource "status" itself`)
	require.ErrorContains(t, err, `"log" needs a Get or a Post`)
}
