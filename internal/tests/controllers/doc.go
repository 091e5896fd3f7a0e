// Package controllers holds the tests of the built-in controllers that have only black-box tests. It has no code outside its tests.
//
// Each test binary that uses controllertest links an API server and a kubelet, which takes longer than these tests run. So they share one
// binary. Files and tests are named after their controller:
//
//	go test ./internal/tests/controllers -run ResourceQuota
//
// A controller that has an Example, or tests of unexported code, links a binary anyway, and keeps its tests in its own package.
package controllers
