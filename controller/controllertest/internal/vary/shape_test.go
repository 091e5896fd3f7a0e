package vary

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSameShape(t *testing.T) {
	table, err := loadTable()
	require.NoError(t, err)
	for from, want := range map[string]string{
		"1Gi": "2Gi", "1h30m": "2h30m", "v1.2.9-rc1": "v1.2.10-rc1", "0 3 * * *": "7 3 * * *", "INFO\n": "DEBUG\n",
		"https://db.test:8443/a":               "https://alpha.example.invalid:8443/a",
		"db:5432":                              "alpha.example.invalid:5432",
		"ops@example.test":                     "ops@alpha.example.invalid",
		"10.0.0.0/8":                           "198.51.100.0/24",
		"/etc/app.conf":                        "/etc/app2.conf",
		"example.test/a/db:7.2":                "registry.invalid/alpha/db:7.2",
		`{"size":10}`:                          `{"size":11}`,
		"[a]\nb = c\n":                         "[a]\nb = c\n# varied\n",
		"-----BEGIN A-----\n-----END A-----\n": "-----BEGIN A-----\n-----END A-----\n\n",
	} {
		require.Equal(t, []string{want}, first(table.sameShape(field{}, from), 1), from)
	}
	require.Empty(t, table.sameShape(field{}, "standalone"))
}
