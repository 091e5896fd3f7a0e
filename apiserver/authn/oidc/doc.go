// Package oidc knows users by the ID tokens of an OpenID Connect provider: a company's single sign-on, or another cluster.
//
//	who, err := oidc.New(oidc.Config{Issuer: "https://login.example.com", Audiences: []string{"my-cluster"}, GroupsClaim: "groups"})
//	cluster, err := keelson.New(keelson.Config{Listen: ":6443", Authenticators: []authn.Authenticator{who}})
//
// # Keys
//
// The provider's keys are found through its discovery document when its first token arrives. A token with a known key never waits for the
// provider: keys that are an hour old are read again in the background, and stay in use while the provider is down. A token starts that
// refresh, so after a quiet time the first one passes even if its key has been withdrawn. Any other token waits
// for the keys to be read, for ten seconds at most. At least ten seconds pass between two attempts.
//
// # Names
//
// What a claim says becomes a name by a prefix, so that no provider can make somebody whom the cluster means otherwise. A user or a group
// that would begin with "system:" is refused in any case: those names are the cluster's own.
//
// # What it does not do
//
// It logs nobody in: clients bring the token, such as kubectl with a credential plugin. Distributed claims are not followed.
package oidc
