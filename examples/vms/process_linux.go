package main

import "syscall"

// dieWithAgent makes the kernel kill a VM when its agent is killed, as if the machine had lost power.
func dieWithAgent() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }
