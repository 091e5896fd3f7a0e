// Package dashboard is a read-only web UI for a cluster, or for a control plane that has only an application's own kinds.
//
//	mux.Handle("/ui/", dashboard.New(cluster))
//
// It shows the cluster's problems, charts of the last hour, a live table of any kind, and for each object its YAML, events, logs, owners
// and history, with the reasons that the controllers and the scheduler give for its state. It reads all of that through the API, so
// every member shows the same data. See docs/dashboard.md.
//
// # Access
//
// A viewer logs in with a bearer token that the API server accepts, or with one from the command "token create dashboard", which stands
// for a client certificate. A proxy can send either in the Authorization header instead.
// The dashboard has no credentials of its own: it sends the viewer's token with every request to the API server, so RBAC, audit
// logging and API Priority and Fairness apply, and a token that expires or is revoked stops working at once. Tokens stay in this
// process's memory; the browser gets a random session cookie. A session ends after 12 hours, at logout, and with the process.
// Serve the dashboard over TLS unless it listens on loopback. An application with its own login sets Config.User instead.
//
// History needs the permission get on RESOURCE/history. What controllers and the scheduler report needs the verb explain on the
// object. Reports on dependents and nodes that the viewer cannot read are left out, but the object's own may name them.
//
// The values and annotations of Secrets are hidden, including Secrets inside other objects. So are the annotations of such an object, and
// the last-applied-configuration annotation of every object. A value that a workload copies elsewhere, such as into its log,
// is shown.
//
// # Health
//
// The overview's verdict comes from the control plane's list of problems, and from Config.Health. An object is never green while it or
// something that it owns has a problem, and none is while the list may lack problems. These also make an object amber or red, without
// changing the verdict:
//
//   - A condition reports it, such as Ready=False, Synced=False, Degraded=True, or False with an error as its reason.
//   - A column named Status, State, Phase, Ready or Healthy reports it. A unit's health comes from its status, regardless of its columns.
//   - The observedGeneration of its status or of a healthy condition is older than its spec.
//   - It is being rolled out, unless it is paused, is held by its update strategy, or waits only for busy units.
//   - It is a lost agent or a unit on one, or a Service whose selector matches no ready pod.
//   - It is being deleted.
//
// # Live pages
//
// Pages are rendered on the server, and work without JavaScript. A script reloads the visible page every two seconds and applies
// the differences. Tables are searched, sorted and paged on the server. One of 1,000 rows or more is kept for five minutes for the
// token that listed it, and brought up to date with a short watch; each use is authorized again.
//
// # Concurrency
//
// The handler is safe for concurrent use. It needs no Run or Close, since its goroutines end with their requests. It logs nothing.
package dashboard
