// Package fake replaces controller-runtime's fake client with one that is backed by Keelson's API server. Change the import, and keep
// the test:
//
//	import "github.com/keelson-dev/keelson/controller/fake" // was sigs.k8s.io/controller-runtime/pkg/client/fake
//
//	c := fake.NewClientBuilder().WithScheme(scheme).WithObjects(site).WithStatusSubresource(site).Build()
//
// Writes are then validated and get defaults, generations and UIDs, as on Kubernetes. The guide is docs/fake-client.md.
//
// # Terms
//
// A fixture is an object that the builder is given. It is stored as it is, however invalid. Every later write goes through the pipeline
// of package apiserver.
//
// The lenient rules are the differences from a real server that tests written for the fake rely on. The guide lists them, and
// [ClientBuilder.Strict] removes them.
//
// A derived kind is one that is neither built in nor defined by [ClientBuilder.WithCRDs]. It is served from its first use on, without
// a schema.
//
// # Lifetime
//
// Each client has a server of its own, and is safe for concurrent use. It opens no socket, and has goroutines only for requests in
// progress and for open watches, so it needs no Close. It works inside and outside a testing/synctest bubble.
//
// # What it does not do
//
// No controller runs, so nothing collects garbage or creates pods. There is no RBAC, and no webhook or admission policy is called.
// Package controllertest has those.
//
// This is the only package of Keelson that imports controller-runtime.
package fake
