// Package evidence collects gateways' observations of the requests for sets, and draws conclusions from them.
//
// A gateway sends a Report every few seconds. The member that runs the controllers adds it to its Store, which is in memory and bounded.
// The controller of the sets asks the store for a Verdict on a rollout, and the list of problems asks it for the sets that are failing.
//
// A template is judged by requests whose template a gateway has drawn at random. Between equally good templates, a failure is then a coin
// toss, whatever has caused it and whenever it happens. So neither a dependency nor a client that fails both can make one look worse. Other
// requests can only confirm that evidence, or make a rollout wait. rule.go has the rule, and its test simulates it.
//
// The package does no I/O, reads no clock and checks no permissions. A Store is safe for concurrent use.
package evidence
