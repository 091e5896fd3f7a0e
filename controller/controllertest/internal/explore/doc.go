// Package explore is the engine of controllertest.Explore.
//
// A [Run] executes a scenario once, in its own testing/synctest bubble, with a list of faults. The code under test is a
// [Process] whose requests and watch events wait at a gate. The driver opens the gate for one of them at a time, each
// time that all goroutines are blocked, so that a run repeats although goroutines are scheduled freely.
//
// [Search] first executes fault-free runs with different seeds and clocks. They give the reference: the state after each
// step, the values that vary by themselves, and the requests at which faults are placed. A request is addressed by its
// step, verb, object and occurrence, not by its position, so that an address stays valid when unrelated requests move.
//
// A scenario that calls [Run.Derive] has no steps of its own: the search gives each run a script. It first conducts experiments with the
// input, whose main check is a comparison of changing an object with creating the result. One run screens several edits in both directions;
// only a suspicious one gets a run of its own, and the further runs that rule out random values and slow healing. Faults are then placed
// in one longer script.
//
// Constants in the controller's source become inputs too (learned.go). An input that reaches new code is followed up with combinations
// and faults of its own (discovery.go), and a child process reports which code no run has reached (coverage.go).
//
// A false alarm costs more than a missed bug. The rules that excuse a difference are in comparison.go for edits, and in
// judge.go for faults.
//
// The gate does not order what goroutines do between requests, so the searches of a controller with a race differ. To keep a test with
// accepted findings from failing by chance, an update covers more than a search (margin.go), and a new finding must replay every time
// (repetition.go).
//
// The fault patterns follow those described for Sieve (Sun et al., OSDI 2022): intermediate, stale and unobserved states,
// judged by comparison with a fault-free run.
package explore

// Tested in controller/controllertest and internal/tests/bugcorpus.
