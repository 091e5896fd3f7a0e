// Package envtestsuite holds no code: its tests are envtest suites, with Ginkgo and without, that run on a managertest.Suite.
package envtestsuite
