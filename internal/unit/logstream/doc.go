// Package logstream has the formats in which the output of a unit is transferred: the parameters and the response of its log subresource,
// and the excerpt that its agent saves in the control plane. Agents and members both respond through a [Writer], so a client cannot tell
// them apart.
//
// A log belongs to one binding, and an offset counts its bytes from the beginning, including those that were discarded. Times are kept
// apart from the output, which is never changed. No type is safe for concurrent use.
package logstream
