// Package metrics defines the kinds of the resource metrics API, metrics.k8s.io/v1beta1. Both the server of that API
// and its clients use them.
//
//	page, err := client.For(c, metrics.Pods()).List(ctx, client.InNamespace("default"))
package metrics
