// Package nodeproxy reaches from a control plane into running containers: it finds the node agent of a pod's node and
// carries logs, exec, attach and port-forward to it. [Proxy.ServeHTTP] passes requests of API clients through, upgraded
// connections (WebSocket, SPDY) included, and takes the SPDY of port-forward out of its WebSocket; [Proxy.Logs] and
// [Proxy.Exec] are the same for callers in the process.
//
// If a kubelet refuses the WebSocket of exec or attach, and its node does not declare ExtendWebSocketsToKubelet, the proxy
// accepts the WebSocket itself and translates it to SPDY. Logs are always read in plain HTTP, also for a WebSocket client.
// A kubelet's redirect of any of these is an error.
//
// [Proxy.Forward] passes requests to programs in pods, behind Services, and on nodes. [ServiceAddress] is for whoever in the control plane
// calls a Service itself, such as a webhook.
//
// The node agent is dialled at the node's address and daemon port, or by Config.Dial. With Config.TLS the control
// plane shows its client certificate, by which node agents know it. Each request has a connection of its own, closed
// with it.
//
// Who may do so is not asked here: the caller has authorized the request. Errors are Kubernetes statuses.
package nodeproxy
