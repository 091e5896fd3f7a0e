// Command claims measures how many units a second can be claimed from a set, for each of several sizes.
//
// Each size gets a new control plane that syncs every write to disk. The agents and the callers are in this process, and talk to it over
// HTTPS. A unit is a goroutine, so it starts at once. Each claim has an ID, and sets a label and a field of the spec.
//
// In the burst, the set is at its maximum, and creates no unit. It then gets its spare units back, and the same number of claims is sent
// while it refills. That round lasts until the last replacement is ready, so its rate is one that can be sustained.
//
// The CPU time is that of the whole process, and so includes the agents and the callers.
package main
