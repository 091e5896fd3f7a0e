package authz_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
)

func TestNodeReadsItsLeaseButNotItsHistory(t *testing.T) {
	nodes := authz.NewNodes(nil) // the decision needs no objects
	for subresource, want := range map[string]bool{"": true, "history": false} {
		d, err := nodes.Authorize(t.Context(), authz.Attributes{
			User: authn.User{Name: "system:node:a", Groups: []string{authn.GroupNodes}},
			Verb: "get", Group: "coordination.k8s.io", Resource: "leases", Subresource: subresource, Namespace: "kube-node-lease", Name: "a",
		})
		require.NoError(t, err)
		require.Equal(t, want, d.Allowed, subresource)
	}
}
