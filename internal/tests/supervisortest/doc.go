// Package supervisortest stops the supervisors of runtime/process at the end of a test.
//
// A supervisor outlives its node or agent, and runs until its sandbox is removed, even if all of its containers have exited. A test that
// can call neither Node.StopPods nor RemovePodSandbox, such as one that runs a command, would leave it behind.
package supervisortest
