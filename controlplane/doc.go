// Package controlplane runs a control plane for an application's own kinds: store, API server, CA, RBAC, garbage collection
// and a scheduler, without pods. It imports neither the kubelet, the proxy, a container runtime nor the workload controllers.
// Package keelson adds those to the same implementation.
//
//	cp, err := controlplane.New(controlplane.Config{Parts: app.Parts{machines, vms}})
//	go cp.Run(ctx)
//	page, err := client.For(cp.Client(), vms).List(ctx) // a request waits until the control plane is ready
//
// [Config.Parts] also takes agents, units, controllers and roles: see package app. examples/ci is a complete orchestrator.
//
// # Data
//
// DataDir holds the store (store/), its encryption key (keys), and the CA with the administrator's certificate (pki/). This
// package and package keelson can open each other's DataDir. Objects of kinds that are not served stay in the store, and
// reappear when their kinds are served again; until then their namespaces cannot be deleted, and an owner that is deleted
// cannot orphan them.
//
// # Not included
//
// CRDs, admission webhooks and policies, API aggregation, service accounts and configurable API Priority and Fairness.
// For those, use package keelson with its Config.APIs.
//
// # Concurrency
//
// All methods of a [ControlPlane] are safe for concurrent use. Any number of them can run in one process.
package controlplane
