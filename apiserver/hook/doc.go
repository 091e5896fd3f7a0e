// Package hook calls webhooks: HTTPS servers of others that the API server asks to convert an object, or to say whether a
// write may happen. They are reached at a URL or behind a Service of the cluster.
//
//	hooks := hook.New(hook.Config{Resolve: resolve})
//	defer hooks.Close()
//	answer, err := hooks.Post(ctx, hook.Target{Service: &hook.Service{Namespace: "default", Name: "policy", Path: "/pods", Port: 443}, CA: bundle}, body, 1<<20)
//
// A webhook is not trusted: its certificate must chain to the target's authorities (the system's, when the target names none),
// redirects to another host, port or scheme are not followed, answers are bounded, and a call ends with its context. Connections are
// kept for later calls, until [Caller.Close].
//
// What the bodies mean is the business of packages crd and admission/webhook.
package hook
