package controlplane

import (
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/cluster"
	"github.com/keelson-dev/keelson/internal/cluster/clustertest"
)

func TestEveryConfigFieldArrives(t *testing.T) {
	require.Equal(t, reflect.TypeFor[Config]().NumField(), reflect.TypeFor[cluster.Config]().NumField(), "every field is a shared one")
	clustertest.RequireFieldsArrive(t, (*Config).core)
}
