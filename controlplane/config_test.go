package controlplane

import (
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/plane"
	"github.com/keelson-dev/keelson/internal/unit/agents"
)

func TestEveryConfigFieldArrives(t *testing.T) {
	require.Equal(t, reflect.TypeFor[Config]().NumField(), reflect.TypeFor[plane.Config]().NumField(), "every field is shared")

	// One field for each way to convert: the same type, another struct, a pointer to one, and a slice of them.
	self := &Self{}
	require.Equal(t, plane.Config{
		DataDir: "data", APIs: []string{}, Backups: plane.BackupSchedule{Keep: 3}, Member: &plane.MemberConfig{Name: "a"},
		Agents: []agents.Config{{Field: "spec.a"}, {Field: "spec.b"}}, Self: (*plane.Self)(self),
	}, plane.ConfigOf(Config{
		DataDir: "data", APIs: []string{}, Backups: BackupSchedule{Keep: 3}, Member: &MemberConfig{Name: "a"},
		Agents: []Agents{{Field: "spec.a"}, {Field: "spec.b"}}, Self: self,
	}))
	require.Zero(t, plane.ConfigOf(Config{}))
}
