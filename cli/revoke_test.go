package cli_test

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRevokeRejectsAnUnknownName(t *testing.T) {
	t.Parallel()
	server := start(t, farm(), "", "server", "--listen", "127.0.0.1:0", "--data-dir", t.TempDir())
	admin := user{t, server.await(t, `kubectl --kubeconfig (\S+) get boxes\n`)}
	admin.newUser("alice")
	run(t, "agent --name a --data-dir "+t.TempDir()+" "+admin.do("token create agent"))
	admin.until("get boxes -o name", "/a\n")

	const agents = "system:agent:boxes.farm.example.com:"
	for _, c := range []struct{ user, problem string }{
		{"alice", ""},
		{"alcie", `no record of a certificate of "alcie"`},
		{"a", "the agent a is the user " + agents + "a"},
		{"system:agent:boxes:a", "an agent is system:agent:RESOURCE:NAME"},
		{agents + "b", `no Box is named "b"`},
		{agents + "a", ""},
		{"keelson-admin", ""},
	} {
		revoke := admin.run("certificate revoke %s", c.user)
		if c.problem != "" {
			revoke.fails(t, 1, c.problem)
			revoke = admin.run("certificate revoke %s --force", c.user)
		}
		require.Equal(t, "revoked the certificates of "+c.user+"\n", revoke.succeeds(t))
	}
}
