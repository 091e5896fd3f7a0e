// Package policy evaluates ValidatingAdmissionPolicies and MutatingAdmissionPolicies for each write, as kube-apiserver does: expressions in
// CEL that refuse a write, warn, or change what is written.
//
//	cfg.AdmissionFrom = func(c client.Client) []admission.Plugin { return []admission.Plugin{policy.New(c)} }
//
// # Which policies
//
// A policy says what it is about, a binding puts it to use, for a part of that and with parameters; without a binding it does nothing. Policies and
// bindings go by name. Mutating ones see what those before them have changed. After any mutation, even its own, a policy whose
// reinvocationPolicy is IfNeeded runs a second time. The first refusal is the one that the user hears.
//
// # Parameters
//
// A policy can reveal its parameters in messages. The user who sets a paramKind must therefore be allowed to get all objects of that kind,
// and the user who writes a binding must be allowed to read what its paramRef selects.
//
// # Failures
//
// An expression that does not compile is refused when the policy is written. One that fails during evaluation, parameters that are missing, and
// a kind of parameters that is not served count as failures: the failurePolicy says whether the write is refused or goes on.
// A JSON patch whose result does not decode, such as one that adds an unknown field to a built-in kind, is always an internal error.
//
// # Cost
//
// Policies are followed in the server's caches: one that was written counts for the next request. Each is compiled when a request first
// needs it, and kept until it changes. A server without policies pays some atomic reads for each write. What expressions may cost is limited
// as upstream.
//
// # Types
//
// Expressions see objects without types, as upstream. A [Checker] compiles them with the types that the policy is about, and writes what it finds
// into the policy's status.
package policy
