// Package unittoken issues and verifies the JSON Web Tokens (RFC 7519) with which units prove their identity.
//
// A token names one binding and the agent that has it, and is valid for as long as a member's state has both. It has no expiry, since an
// agent could not renew it without a quorum, and a container can outlive its agent. So no clock matters, and nothing is stored for a token.
// It shares its keys with service account tokens, but not its issuer.
package unittoken

// Tested in agent and internal/tests/sets.
