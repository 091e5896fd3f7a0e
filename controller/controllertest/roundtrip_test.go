package controllertest_test

import (
	"fmt"
	"maps"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	kruntime "k8s.io/apimachinery/pkg/runtime"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
)

type (
	tripSpecV1 struct {
		Count int64 `json:"count"`
	}
	tripSpecV2 struct {
		Size  int32  `json:"size"`
		Image string `json:"image,omitempty"`
	}
	// tripStatus has types whose random values need care.
	tripStatus struct {
		Conditions []metav1.Condition    `json:"conditions"`
		Container  *corev1.Container     `json:"container"`
		Raw        kruntime.RawExtension `json:"raw"`
		Values     map[string]any        `json:"values"`
		Timeout    metav1.Duration       `json:"timeout"`
		Seen       *metav1.MicroTime     `json:"seen"`
	}
	tripV1 = kind.Object[tripSpecV1, tripStatus]
	tripV2 = kind.Object[tripSpecV2, tripStatus]
)

const imageAnnotation = "example.com/image"

func tripToV2(in *tripV1) (*tripV2, error) {
	out := &tripV2{ObjectMeta: in.ObjectMeta, Spec: tripSpecV2{int32(in.Spec.Count), in.Annotations[imageAnnotation]}, Status: in.Status}
	out.Annotations = maps.Clone(in.Annotations)
	delete(out.Annotations, imageAnnotation)
	return out, nil
}

type lastFatal struct {
	testing.TB
	message string
}

func (f *lastFatal) Fatalf(format string, args ...any) { f.message = fmt.Sprintf(format, args...) }

func TestRoundTrip(t *testing.T) {
	stored := kind.Must(kind.Define[tripSpecV2, tripStatus]("example.com/v2", "Trip"))
	older := func(annotate, clone bool) *kind.Kind {
		toV1 := func(in *tripV2) (*tripV1, error) {
			out := &tripV1{ObjectMeta: in.ObjectMeta, Spec: tripSpecV1{int64(in.Spec.Size)}, Status: in.Status}
			if clone {
				out.Annotations = maps.Clone(in.Annotations)
			}
			if annotate && in.Spec.Image != "" {
				metav1.SetMetaDataAnnotation(&out.ObjectMeta, imageAnnotation, in.Spec.Image)
			}
			return out, nil
		}
		return kind.Must(kind.Define[tripSpecV1, tripStatus]("example.com/v1", "Trip")).Version(kind.Conversions(stored, tripToV2, toV1)).Kind()
	}
	check := func(k *kind.Kind, cfg controllertest.RoundTripConfig) string {
		f := &lastFatal{TB: t}
		controllertest.RoundTrip(f, k, cfg)
		return f.message
	}
	small := controllertest.RoundTripConfig{Seed: 700, Objects: 30, Constrain: func(obj kind.Instance) {
		if old, ok := obj.(*tripV1); ok {
			old.Spec.Count %= 1000
		}
	}}
	require.Empty(t, check(older(true, true), small))
	lost := check(older(false, true), small)
	require.Regexp(t, `v2 to example.com/v1 and back, seed 7\d\d: fields differ:\s+spec.image was ".+", is absent$`, lost)
	require.Equal(t, lost, check(older(false, true), small))
	require.Regexp(t, `v1 to example.com/v2 and back.*\s+spec.count was`, check(older(true, true), controllertest.RoundTripConfig{}))
	require.Contains(t, check(older(true, false), small), "changed its input")
	require.Contains(t, check(stored.Kind(), small), "has no conversions")
	require.Contains(t, check(nil, small), "has no conversions")
	require.Contains(t, check(older(true, true), controllertest.RoundTripConfig{Objects: -1}), "Objects is -1")
}
