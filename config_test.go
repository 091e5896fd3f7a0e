package keelson

import (
	"testing"

	"github.com/keelson-dev/keelson/internal/cluster/clustertest"
)

func TestEverySharedConfigFieldArrives(t *testing.T) {
	clustertest.RequireFieldsArrive(t, (*Config).core)
}
