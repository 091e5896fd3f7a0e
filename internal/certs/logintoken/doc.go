// Package logintoken lets a user who has only a client certificate log in to the dashboard, where a browser cannot present that.
//
// A token is a JWT that contains the certificate and is signed with its key. So the user creates it alone, and the cluster stores nothing.
// The dashboard checks the signature, and passes the certificate to a control plane in the same process. That judges it as it would after a
// TLS handshake: the token stops working when the certificate expires or is revoked, or its CA is retired.
//
// The API server itself does not accept a token, so one that leaks permits no write, and reveals no Secret.
package logintoken
