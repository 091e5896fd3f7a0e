// Package evidence collects gateways' observations of the requests for sets, and draws conclusions from them.
//
// A gateway sends a Report every few seconds. The member that runs the controllers adds it to its Store, which is in memory and bounded.
// The controller of the sets asks the store for a Verdict on a rollout, and the list of problems asks it what is failing.
//
// A request is counted once, when it ends. Until then it is open. It is bad if it has failed or hung, for any client. One that its
// client abandons at once is not served, and is bad where no other is.
//
// Silence forgets nothing: a failure stays recent until successes have followed it, however long that takes. window.go keeps that rule.
//
// A rollout compares its updated template with the stable one. A request is drawn if a gateway has chosen between the two at random.
// Between equally good templates, a bad drawn request is then a toss of a fair coin, whatever has caused it. So only the division of those
// tosses can make a template worse. Any other evidence only makes a rollout wait. rule.go has the rule, and its test simulates it.
//
// The package does no I/O, reads no clock and checks no permissions. A Store is safe for concurrent use.
package evidence

// Tested in gateway and internal/tests/sets.
