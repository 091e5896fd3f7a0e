// Package proctree starts the commands of a unit, and stops all processes that descend from them.
//
// An agent has one [Host], and one [Tree] for each run of a unit. A tree does no I/O until its first command. Before that starts, the tree
// writes a record, from which [Host.Recover] finds the processes after a crash. If it cannot, the command starts anyway.
//
// # Membership
//
// A process belongs to a tree if it is in the tree's cgroup (v2, where one can be created below the agent's own), has the tree's mark in
// its environment, or is in the session of a running command. So do its children and the rest of its session. Once seen, it is remembered
// by its PID and start time, which are compared again before each signal.
//
// Linux and macOS can list processes. On other Unix systems a command is its process group. On Windows it is a job object, which no
// descendant can leave, and whose processes the kernel kills when the agent exits. So there are no records.
//
// # Stopping
//
// A process gets SIGTERM once, and SIGKILL when the grace period is over. What it starts in between is its cleanup, and gets SIGTERM
// only if it is orphaned. A zombie counts as gone. Orphans that the kernel gives to this process, as it does to PID 1, are reaped unless
// they could be the application's own children.
//
// On Windows, SIGTERM is a CTRL_BREAK_EVENT for the command's process group. That takes a console which the agent shares with the
// processes; without one they are killed at once.
//
// # Tethers
//
// The parent-death signal reaches only a command's first process. So while a host has trees with Config.Tethered, it keeps a watchdog:
// this binary again, which holds a pipe from the agent. When that closes, the watchdog recovers those trees and kills their processes.
// It takes over while packages are being initialized, so main is not involved. The supervisors of runtime/process have the same kind of
// tether.
//
// All methods are safe for concurrent use.
package proctree
