// Package unitcall carries a unit whose token has been verified from the HTTP layer to the authorizer and to a kind.Handler.
//
// The unit travels in the request's context, and not in its user, because impersonation and authenticators can produce any user.
package unitcall
