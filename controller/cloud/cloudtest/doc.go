// Package cloudtest provides an in-memory fake cloud provider for tests, and a conformance suite for implementations of
// [cloud.Provider].
//
//	c := &cloudtest.Cloud{Join: register}
//	c.AddGroup(cloud.NodeGroup{Name: "small", Max: 5, Template: node})
//	err := cloud.New(manager, cloud.Config{Provider: c})
//
// [Cloud] implements every optional provider interface. A test can inspect its state and use [Cloud.Inject] to delay
// calls, fail them or drop their responses. It works in a testing/synctest bubble, and all its methods are safe for
// concurrent use.
//
// [TestProvider] checks that your own provider behaves as the cloud controllers expect.
package cloudtest
