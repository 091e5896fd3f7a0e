// Package clustersim tests that a cluster always comes back. It contains only tests, which use the public API of package
// keelson.
//
// For each seed, TestSimulation runs one or three control planes and two joined nodes in a testing/synctest bubble, over
// TLS on an in-memory network. While an administrator changes workloads, admission rules and built-in objects, the test
// injects rounds of faults (faults_test.go). It then ends the faults and checks that the cluster converges, has lost
// nothing and leaks no goroutines (checks_test.go, goroutines_test.go).
//
//	go test ./internal/tests/clustersim                          # one seed, or six with KEELSON_LONG_TESTS=1
//	go test ./internal/tests/clustersim -seed 1 -seeds 2000 -v   # many, with progress
//	go test ./internal/tests/clustersim -seed 17 -seeds 1 -logs  # one, with the logs of all components
//	go test ./internal/tests/clustersim -run Mutations -mutations
//
// A seed fixes the topology and the random choices, but not the order in which goroutines run. Use -count to repeat a seed
// whose failure depends on a race.
//
// TestMutations tests the simulation itself: it builds the cluster with known bugs and expects the simulation to fail.
//
// Virtual time cannot jump, and the store's log loses no unsynced writes here; package store simulates that.
package clustersim
