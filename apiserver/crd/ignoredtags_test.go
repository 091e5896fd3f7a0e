package crd_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/kubernetes/structtags"
)

func TestIgnoredTags(t *testing.T) {
	type Port struct {
		Name string `json:"name" minLength:"1"`
	}
	type Common struct {
		Mode *string `json:"mode,omitempty" default:"fast" selectable:"true"`
	}
	type spec struct {
		Common `json:",inline"`
		Size   int32  `json:"size" scale:"replicas" yaml:"size"`
		Ports  []Port `json:"ports,omitempty" listMapKeys:"name"`
	}
	type status struct {
		Size int32 `json:"size" minimum:"0" printColumn:"Size" scale:"replicas"`
	}
	type tree struct {
		Depth    int `maximum:"3"`
		Children map[string]*tree
	}
	plain := kind.Must(kind.Define[spec, status]("example.com/v1", "Fleet"))
	tagged := kind.Must(crd.Tagged(plain))
	own := kind.Strategy{Default: func(kind.Instance) {}, Validate: func(_, _ kind.Instance) field.ErrorList { return nil }}
	version := kind.Must(kind.Define[tree, status]("example.com/v2", "Fleet")).Version(&kind.Hub{Kind: tagged.Kind()})

	require.Equal(t, []string{
		"spec.mode: default", "spec.mode: selectable", "spec.size: scale", "spec.ports: listMapKeys", "spec.ports.name: minLength",
		"status.size: minimum", "status.size: printColumn", "status.size: scale",
	}, structtags.Ignored(plain.Kind()))
	require.Empty(t, structtags.Ignored(tagged.ClusterScoped().Kind()))
	require.Empty(t, structtags.Ignored(kind.Must(crd.Portable(plain)).Kind()))
	require.Empty(t, structtags.Ignored(kind.Must(crd.Tagged(plain.With(own))).Kind()))
	require.Empty(t, structtags.Ignored(kind.Pod.Kind()))
	require.Equal(t, []string{"spec.mode: default", "spec.ports.name: minLength"}, structtags.Ignored(tagged.With(own).Kind()))
	ignored := structtags.Ignored(tagged.With(kind.Strategy{Columns: []kind.Column{{Name: "A"}}}).Kind())
	require.Equal(t, []string{"status.size: printColumn"}, ignored)
	require.Equal(t, []string{"spec.Depth: maximum"}, structtags.Ignored(version.Kind()))
}
