// Package agenttest runs an application's control plane and its real agents on an in-memory network, in virtual time.
//
// Inside synctest.Test, pass the application's configuration to [New], and add agents with [Fleet.Join]. Then cut, freeze, stop, crash and
// restart them, and let time pass with [Fleet.Advance] or [WaitFor]. The file examples/ci/fleet_test.go has complete tests.
//
// [NewHA] runs several members instead of one. Find the one that runs the controllers with [Fleet.Leader], and stop, restart, cut off or
// upgrade each [Member]. Agents and [Fleet.Client] fail over.
//
// Virtual time stands still while a goroutine waits for a process or a socket, so give [ReplaceRun] or [ReplaceContainer] a function
// that only waits for timers, channels and its context. The sockets of Task.Listen and Task.ListenPacket are in memory too: see
// [Fleet.Dial].
//
// Call the functions and methods from the test's goroutine, except for Join, AddAgent, Client and ControlPlane. They fail the test on an
// error. The end of the test stops everything, without waiting for a drain.
package agenttest
