// Package nodebootstrap performs a node's TLS bootstrap and keeps the node connected to the cluster afterwards. The agents of custom kinds
// join in the same way; a [Joiner] holds the differences.
//
// [Open] verifies the cluster's CA against a hash and trades a bootstrap token for the node's certificates, or loads them from the node's
// directory. [Identity.Run] renews them, and follows rotations of the CA and control planes as they come and go. Of the files in the
// directory, only the client certificate cannot be rebuilt without a token.
//
// A directory that has joined opens without a control plane, a valid certificate or a correct clock. Run then replaces an expired
// certificate with the token, but never a revoked one. Expiry is measured by the control plane's clock.
package nodebootstrap

// Tested in internal/tests/e2e.
