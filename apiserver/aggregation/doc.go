// Package aggregation lets other API servers serve groups and versions beside this one's: APIServices of apiregistration.k8s.io/v1.
//
//	s, err := apiserver.New(st, apiserver.Config{Kinds: append(builtin.Kinds(), aggregation.Type().Kind())})
//	c, err := aggregation.New(s.Client(authn.System("aggregator")), aggregation.Config{Versions: s.Versions, Publish: s.SetDelegates})
//	go c.Run(ctx)
//
// # Other servers
//
// An APIService with a Service hands its version of a group to the server behind that: whole requests, upgraded ones (WebSocket, SPDY)
// included, go to one of the Service's ready endpoints. A server in this program is an http.Handler in Config.Servers. Both find the user
// in the headers X-Remote-User, -Uid, -Group and -Extra-, which authn.FrontProxy reads; a server behind a Service can believe them because
// of the certificate in Config.Certificate. This server has authenticated and authorized the request before; the other one may do so again.
// A redirect from a server behind a Service is answered with 502, so that it cannot send clients and their credentials elsewhere.
//
// Discovery and OpenAPI have what the other servers say of themselves. A server is looked at every half a minute, when its Service
// or its EndpointSlices change, and every second while it does not answer: the condition Available says what came of it, and its
// versions are then answered with 503.
//
// # This server
//
// The controller keeps an APIService for each version that is served here, those of definitions included, as kube-apiserver does.
// Config.Fallbacks have none.
//
// # What it does not do
//
// In-process clients, and the controllers that use them, do not see what other servers have, except through [Controller.Get]: namespaces are not emptied of it, and nothing of it
// is garbage-collected. APIServices of version v1beta1 are not served.
package aggregation
