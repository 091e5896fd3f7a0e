package controlplane

import (
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/plane"
	"github.com/keelson-dev/keelson/internal/plane/clustertest"
)

func TestEveryConfigFieldArrives(t *testing.T) {
	require.Equal(t, reflect.TypeFor[Config]().NumField()-1, reflect.TypeFor[plane.Config]().NumField(), "every field but Self is shared")
	clustertest.RequireFieldsArrive(t, coreConfig)
}
