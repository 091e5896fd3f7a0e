package kind_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	autoscalingv1 "k8s.io/api/autoscaling/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// What a server has to know of a kind beside its type is a Strategy.
func ExampleStrategy() {
	type fleet = kind.Object[fleetSpec, fleetStatus]
	fleets := kind.Must(kind.Define[fleetSpec, fleetStatus]("games.example.com/v1", "Fleet")).With(kind.Strategy{
		Status: true, // clients write spec and status apart
		Default: func(obj kind.Instance) {
			if f := obj.(*fleet); f.Spec.Size == 0 {
				f.Spec.Size = 1
			}
		},
		Validate: func(obj, _ kind.Instance) field.ErrorList {
			if f := obj.(*fleet); f.Spec.Size > 100 {
				return field.ErrorList{field.Invalid(field.NewPath("spec", "size"), f.Spec.Size, "must be at most 100")}
			}
			return nil
		},
		Scale: &kind.Scale{ // kubectl scale
			Get: func(obj kind.Instance) autoscalingv1.Scale {
				return autoscalingv1.Scale{Spec: autoscalingv1.ScaleSpec{Replicas: obj.(*fleet).Spec.Size}}
			},
			Set: func(obj kind.Instance, replicas int32) { obj.(*fleet).Spec.Size = replicas },
		},
		Columns: []kind.Column{ // kubectl get
			{Name: "Ready", Type: "integer", Cell: func(obj kind.Instance, _ time.Time) any { return obj.(*fleet).Status.Ready }},
		},
	})

	f := fleets.New()
	fleets.Kind().Default(f)
	fmt.Println(f.Spec.Size)
	fleets.Kind().Scale.Set(f, 500)
	fmt.Println(fleets.Kind().Validate(f, nil).ToAggregate())
	// Output:
	// 1
	// spec.size: Invalid value: 500: must be at most 100
}

// Describe takes a struct as it is, for kinds that don't fit spec and status.
func ExampleDescribe() {
	bares, err := kind.Describe[*bare](kind.Kind{Group: "words.example.com", Version: "v1", Name: "Bare", Plural: "bares", Namespaced: true})
	if err != nil {
		fmt.Println(err)
		return
	}
	b := bares.New()
	b.Name, b.Words = "greeting", [][]string{{"hello", "world"}}
	stored, err := bares.Kind().Encode(b)
	fmt.Println(bares.Kind(), err)
	again, err := bares.Kind().Decode(stored)
	fmt.Println(again.(*bare).Words, err)
	// Output:
	// bares.words.example.com <nil>
	// [[hello world]] <nil>
}

// A Type copies deeply: what a client returned is shared and must not be changed.
func ExampleType() {
	shared := kind.ConfigMap.New()
	shared.Name, shared.Data = "settings", map[string]string{"colour": "blue"}
	mine := kind.ConfigMap.Copy(shared)
	mine.Data["colour"] = "red"
	fmt.Println(shared.Data["colour"], mine.Data["colour"])
	// Output: blue red
}

// Strict decoding names what it does not know.
func ExampleStrictError() {
	kinds, err := kind.NewSet(kind.Pod.Kind())
	if err != nil {
		fmt.Println(err)
		return
	}
	_, err = kinds.DecodeManifest([]byte("{apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {nodename: rack-1}}"))
	_, strict := errors.AsType[*kind.StrictError](err)
	fmt.Println(strict)
	fmt.Println(err)
	// Output:
	// true
	// manifest document 1: pods: strict decoding: unknown field "spec.nodename" (it begins at line 1)
}

func ExampleConversions() {
	fleets := kind.Must(kind.Define[fleetSpec, fleetStatus]("games.example.com/v1", "Fleet"))
	squads := kind.Must(kind.Define[squadSpec, fleetStatus]("games.example.com/v1alpha1", "Fleet")).Version(kind.Conversions(fleets,
		func(s *squad) (*fleet, error) {
			return &fleet{ObjectMeta: s.ObjectMeta, Spec: fleetSpec{Size: s.Spec.Count}, Status: s.Status}, nil
		},
		func(f *fleet) (*squad, error) {
			return &squad{ObjectMeta: f.ObjectMeta, Spec: squadSpec{Count: f.Spec.Size}, Status: f.Status}, nil
		}))
	kinds, err := kind.NewSet(fleets.Kind(), squads.Kind()) // what apiserver.Config.Kinds takes
	if err != nil {
		fmt.Println(err)
		return
	}
	old, _ := kinds.Find(squads.Kind())
	s := squads.New()
	s.Name, s.Spec.Count = "lobby", 3
	stored, err := old.ToStored(context.Background(), s)
	fmt.Println(stored.(*fleet).APIVersion, stored.(*fleet).Spec.Size, err)
	// Output:
	// games.example.com/v1 3 <nil>
}

type fleetSpec struct {
	Size  int32             `json:"size"`
	Ports []int32           `json:"ports,omitempty"`
	Extra map[string]*int32 `json:"extra,omitempty"`
	Since *metav1.Time      `json:"since,omitempty"`
}

type fleetStatus struct {
	Ready int32 `json:"ready"`
}

type squadSpec struct {
	Count int32 `json:"count"`
}

type (
	fleet = kind.Object[fleetSpec, fleetStatus]
	squad = kind.Object[squadSpec, fleetStatus]
)

// bare has no DeepCopyObject and no generic base.
type bare struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata"`
	Words             [][]string `json:"words"`
}

func ExampleDefine() {
	fleets, err := kind.Define[fleetSpec, fleetStatus]("games.example.com/v1", "Fleet")
	if err != nil {
		fmt.Println(err)
		return
	}
	f := fleets.New()
	f.Name, f.Spec.Size = "lobby", 3
	data, err := fleets.Kind().EncodeJSON(f)
	fmt.Println(fleets.Kind(), err)
	fmt.Println(string(data))
	// Output:
	// fleets.games.example.com <nil>
	// {"kind":"Fleet","apiVersion":"games.example.com/v1","metadata":{"name":"lobby"},"spec":{"size":3},"status":{"ready":0}}
}
