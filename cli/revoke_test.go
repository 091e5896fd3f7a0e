package cli_test

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRevokeWarnsOfAnUnknownName(t *testing.T) {
	t.Parallel()
	server := start(t, farm(), "", "server", "--listen", "127.0.0.1:0", "--data-dir", t.TempDir())
	admin := user{t, server.await(t, `kubectl --kubeconfig (\S+) get boxes\n`)}
	admin.newUser("alice")
	run(t, "agent --name a --data-dir "+t.TempDir()+" "+admin.do("token create agent"))
	admin.until("get boxes -o name", "/a\n")

	const agents = "system:agent:boxes.farm.example.com:"
	for _, c := range []struct{ user, warning string }{
		{"alice", ""},
		{"alcie", `Warning: there is no record of a kubeconfig for "alcie"`},
		{"a", "an agent's user is system:agent:RESOURCE:NAME"},
		{"system:agent:boxes:a", "an agent's user is system:agent:RESOURCE:NAME"},
		{agents + "b", `Warning: no Box is named "b"`},
		{agents + "a", ""},
		{"keelson-admin", ""},
	} {
		revoke := admin.run("certificate revoke %s", c.user)
		require.Equal(t, "revoked the certificates of "+c.user+"\n", revoke.succeeds(t))
		if c.warning == "" {
			require.NotContains(t, revoke.stderr.String(), "Warning", c.user)
		} else {
			require.Contains(t, revoke.stderr.String(), c.warning)
		}
	}
}
