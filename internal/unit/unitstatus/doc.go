// Package unitstatus reads and changes the status of a declared unit by the model in package unitstate. It does no I/O, and has no clock.
//
//   - [Of] returns the state of a stored status, and [CauseOf] why the unit has stopped.
//   - [Apply] applies or rejects an [Event]. The control plane changes a status in no other way.
//   - [Complete] adds what follows from any write, in the API server.
//   - [Changes] tells whether the write of an agent or a client is its own to make.
//   - [Check] compares two consecutive versions with the table of transitions.
//
// No function changes what the fields of a status point to, so a status may be a shallow copy of a cached one.
package unitstatus
