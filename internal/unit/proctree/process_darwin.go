package proctree

import "golang.org/x/sys/unix"

func pidSpace() string {
	boot, _ := unix.Sysctl("kern.bootsessionuuid")
	return boot
}

func listPIDs() ([]int, error) {
	all, err := unix.SysctlKinfoProcSlice("kern.proc.all")
	var pids []int
	for i := range all {
		if pid := int(all[i].Proc.P_pid); pid > 0 {
			pids = append(pids, pid)
		}
	}
	return pids, err
}

func inspect(pid int) (process, bool) {
	const zombie = 5 // SZOMB
	info, err := unix.SysctlKinfoProc("kern.proc.pid", pid)
	if err != nil || int(info.Proc.P_pid) != pid {
		return process{}, false
	}
	start := info.Proc.P_starttime
	return process{
		identity: identity{pid, uint64(start.Sec)*1e6 + uint64(start.Usec)}, name: unix.ByteSliceToString(info.Proc.P_comm[:]),
		parent: int(info.Eproc.Ppid), group: int(info.Eproc.Pgid), session: sessionOf(pid), zombie: info.Proc.P_stat == zombie,
	}, true
}

// environ returns the arguments too.
func environ(pid int) ([]byte, bool) {
	env, _ := unix.SysctlRaw("kern.procargs2", pid)
	return env, true
}
