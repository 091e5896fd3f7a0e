// Package childenv has the rules for the environment and the arguments of a workload's processes: what they inherit, and how large they
// may be.
package childenv
