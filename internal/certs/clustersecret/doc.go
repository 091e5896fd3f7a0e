// Package clustersecret has the secret from which the members of a cluster start, the credential that agents get from it, and the
// connections on which both are proved. This comment is the whole protocol.
//
// # Values
//
// A secret is 32 bytes from crypto/rand. HKDF-SHA256 (RFC 5869), without a salt, derives two independent values of 32 bytes from it:
//
//	the seed of an Ed25519 key   with the info "keelson cluster secret v1: member key"
//	the agents' bearer value     with the info "keelson cluster secret v1: agent bearer"
//
// A credential is the public key followed by the bearer value, so it reveals neither the private key nor the secret.
//
// The text of either is a prefix, which has the version, and then the bytes and a checksum in lower-case base32. The checksum is the first
// three bytes of the SHA-256 of the prefix and the bytes, or six for a credential, so that the last character has no spare bits. It only
// detects mistakes. A setting may list several values, separated by commas, so that one can replace another. No error quotes a value.
//
// # Connections
//
// A client sends the byte [Mark] to the API's port, and then begins TLS 1.3 without resumption. Its server name is a hash of the public key
// that it expects. The server presents a self-signed certificate for that key, or for its first one if it has no such key. The client
// compares the certificate's key with its own, and ignores the rest of it. A client with several values makes a connection for each, until
// one matches.
//
// A member also presents the key as a client, and the server compares it with its own. An agent presents none. In TLS 1.3 a client sends
// its certificate and its data only after it has verified the server's signature, so an impostor learns the hash of a public key.
// The signatures cover the handshake and the signer's role, so they can be neither replayed nor moved to another connection.
//
// The key proves knowledge of the secret, and not which member has responded. Whoever controls the network can pass a whole connection to
// any member, including the caller. Package membership therefore checks what each member reports about itself.
//
// # Members
//
// Members use such connections to found a cluster and to join it; see package membership. The CAs that they get there are random, and
// not derived from the secret. So a former secret is worthless once no member lists it, and the secret is never stored.
//
// # Agents
//
// Before each enrollment, an agent asks for the cluster's CAs on such a connection. The member reads them with a quorum, so the response is
// current, and a retired CA is never vouched for. The agent then sends the credential as a bearer token, on an ordinary connection to an
// API server that those CAs verify. Of several credentials, it sends only the one whose key the member has proved. The server compares the
// token in constant time, and treats its holder like that of a token for agents.
//
// # Limits
//
// Whoever knows a listed secret can become a member, and so gets all data. Whoever knows a credential can enroll as an agent. Replacing
// them does not end a membership or an enrollment that exists.
package clustersecret
