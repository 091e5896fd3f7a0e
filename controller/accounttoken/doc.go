// Package accounttoken fills Secrets of type kubernetes.io/service-account-token with a token that has no end, the certificate
// authority and the namespace, for programs outside the cluster that can't ask for tokens.
//
//	err := accounttoken.New(manager, accounttoken.Config{Sign: server.Tokens().Legacy})
//
// The Secret names its service account in the annotation kubernetes.io/service-account.name. When the account goes, or another takes
// its name, the Secret is deleted, and its token is good no more. Tokens from the TokenRequest API are the better choice wherever
// they are possible: they end.
package accounttoken

// Tested in internal/tests/controllers.
