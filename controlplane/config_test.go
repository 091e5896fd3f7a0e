package controlplane

import (
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/cluster"
	"github.com/keelson-dev/keelson/internal/cluster/clustertest"
)

func TestEveryConfigFieldArrives(t *testing.T) {
	require.Equal(t, reflect.TypeFor[Config]().NumField()-1, reflect.TypeFor[cluster.Config]().NumField(), "every field but Self is shared")
	clustertest.RequireFieldsArrive(t, coreConfig)
}
