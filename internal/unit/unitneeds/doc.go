// Package unitneeds has one table of what each field of agent.Needs requires: its validation, its effect on placement, and the copy in
// the status from which an agent enforces it. Its functions are pure.
package unitneeds
