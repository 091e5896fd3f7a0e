package shares

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/internal/conn/wellknown"
)

func TestUnitsOfANamespaceShareAnAccount(t *testing.T) {
	for user, want := range map[string]string{
		wellknown.UnitUser("jobs.example.com", "a", "first"): `the units of namespace "a"`,
		wellknown.UnitUser("vms.example.com", "a", "second"): `the units of namespace "a"`,
		wellknown.UnitUser("jobs.example.com", "b", "first"): `the units of namespace "b"`,
		wellknown.UnitUser("globals.example.com", "", "one"): `user "system:unit:globals.example.com:one"`,
	} {
		require.Equal(t, Account{Name: want}, AccountOf(authn.User{Name: user}))
	}
}
