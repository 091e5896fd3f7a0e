// Package fakeprocess describes simulated containers, for the fake runtime and for simulated nodes, which link no runtime.
//
// Use its types under their aliases, runtimetest.Process and runtimetest.Behavior. Their fields are part of the API.
package fakeprocess
