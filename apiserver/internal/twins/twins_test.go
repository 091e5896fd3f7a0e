package twins_test

import (
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/internal/twins"
)

// fill gives everything in v a value, down to a depth.
func fill(v reflect.Value, depth int) {
	switch v.Kind() {
	case reflect.Pointer:
		if depth > 0 {
			v.Set(reflect.New(v.Type().Elem()))
			fill(v.Elem(), depth-1)
		}
	case reflect.Struct:
		switch at := v.Addr().Interface().(type) {
		case *resource.Quantity:
			*at = resource.MustParse("250m")
		case *metav1.Time:
			*at = metav1.Unix(1e9, 0)
		case *metav1.FieldsV1:
			at.SetRawString(`{"f:a":{}}`)
		default:
			for i := range v.NumField() {
				fill(v.Field(i), depth)
			}
		}
	case reflect.Slice:
		if depth > 0 {
			v.Set(reflect.MakeSlice(v.Type(), 2, 2))
			fill(v.Index(0), depth-1)
			fill(v.Index(1), depth-1)
		}
	case reflect.Map:
		value := reflect.New(v.Type().Elem()).Elem()
		fill(value, depth-1)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(reflect.ValueOf("key").Convert(v.Type().Key()), value)
	default:
		change(v)
	}
}

// change makes a plain value another one.
func change(v reflect.Value) {
	switch {
	case v.Kind() == reflect.String:
		v.SetString(v.String() + "x")
	case v.Kind() == reflect.Bool:
		v.SetBool(!v.Bool())
	case v.CanInt():
		v.SetInt(v.Int() + 1)
	case v.CanUint():
		v.SetUint(v.Uint() + 1)
	case v.CanFloat():
		v.SetFloat(v.Float() + 1)
	default:
		panic(v.Type())
	}
}

// eachChange changes every single thing in v in turn, calls seen, and puts it back.
func eachChange(v reflect.Value, path string, seen func(path string)) {
	was := reflect.New(v.Type()).Elem()
	was.Set(v)
	replaced := func(what string, by reflect.Value) {
		v.Set(by)
		seen(path + what)
		v.Set(was)
	}
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			replaced(" gone", reflect.Zero(v.Type()))
			eachChange(v.Elem(), path, seen)
		}
	case reflect.Struct:
		switch v.Interface().(type) {
		case resource.Quantity:
			replaced(" larger", reflect.ValueOf(resource.MustParse("251m")))
			replaced(" written otherwise", reflect.ValueOf(*resource.NewMilliQuantity(250, resource.BinarySI)))
		case metav1.Time:
			replaced(" later", reflect.ValueOf(metav1.Unix(1e9, 1)))
		case metav1.FieldsV1:
			replaced(" with another field", reflect.ValueOf(*metav1.NewFieldsV1(`{"f:b":{}}`)))
		default:
			for i := range v.NumField() {
				eachChange(v.Field(i), path+"."+v.Type().Field(i).Name, seen)
			}
		}
	case reflect.Slice:
		if !v.IsNil() {
			replaced(" gone", reflect.Zero(v.Type()))
			replaced(" shorter", v.Slice(0, 1))
			for i := range v.Len() {
				eachChange(v.Index(i), fmt.Sprintf("%s[%d]", path, i), seen)
			}
		}
	case reflect.Map:
		replaced(" gone", reflect.Zero(v.Type()))
		renamed := reflect.MakeMap(v.Type())
		renamed.SetMapIndex(reflect.ValueOf("other").Convert(v.Type().Key()), v.MapIndex(v.MapKeys()[0]))
		replaced(" with another key", renamed)
		changed := reflect.New(v.Type().Elem()).Elem()
		changed.Set(v.MapIndex(v.MapKeys()[0]))
		eachChange(changed, path+"[key]", func(path string) {
			m := reflect.MakeMap(v.Type())
			m.SetMapIndex(v.MapKeys()[0], changed)
			v.Set(m)
			seen(path)
			v.Set(was)
		})
	default:
		change(v)
		seen(path)
		v.Set(was)
	}
}

func TestEveryChangeIsSeen(t *testing.T) {
	same := twins.For[corev1.Pod]()
	var pod corev1.Pod
	fill(reflect.ValueOf(&pod).Elem(), 7)
	twin := pod.DeepCopy()
	require.True(t, same(&pod, twin))
	changes := 0
	eachChange(reflect.ValueOf(twin).Elem(), "pod", func(path string) {
		if changes++; same(&pod, twin) {
			t.Errorf("%s was changed: want a difference, got none", path)
		}
	})
	require.Greater(t, changes, 1000)
	require.True(t, same(&pod, twin))
}

func TestCloserLook(t *testing.T) {
	type odd struct {
		Any   any
		Map   map[string][]string
		Time  metav1.Time
		Zoned time.Time
	}
	same := twins.For[odd]()
	now := time.Now()
	east := now.In(time.FixedZone("", 3600))
	require.True(t, same(&odd{Time: metav1.NewTime(now.UTC())}, &odd{Time: metav1.NewTime(east.Round(0))}), "the same moment")
	require.True(t, same(&odd{Zoned: east}, &odd{Zoned: now.Round(0).In(time.FixedZone("CET", 3600))}), "the same moment in the same zone")
	require.False(t, same(&odd{Zoned: now.UTC()}, &odd{Zoned: east}), "the zone is written")
	require.False(t, same(&odd{Any: 1}, &odd{Any: 1}), "interfaces are not looked into")
	require.False(t, same(&odd{Map: map[string][]string{}}, &odd{}))
}

var benchPod = func() *corev1.Pod {
	p := &corev1.Pod{Spec: corev1.PodSpec{Containers: []corev1.Container{{}}, NodeName: "node"}}
	fill(reflect.ValueOf(&p.Spec.Containers[0]).Elem(), 2)
	return p
}()

func BenchmarkSame(b *testing.B) {
	twin := benchPod.DeepCopy()
	same := twins.For[corev1.PodSpec]()
	b.Run("twins", func(b *testing.B) {
		for b.Loop() {
			if !same(&benchPod.Spec, &twin.Spec) {
				b.Fatal("different")
			}
		}
	})
	b.Run("DeepEqual", func(b *testing.B) {
		for b.Loop() {
			if !equality.Semantic.DeepEqual(&benchPod.Spec, &twin.Spec) {
				b.Fatal("different")
			}
		}
	})
	b.Run("make", func(b *testing.B) {
		for b.Loop() {
			twins.For[corev1.PodSpec]()
		}
	})
}
