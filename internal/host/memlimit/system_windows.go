package memlimit

import (
	"unsafe"

	"golang.org/x/sys/windows"
)

func systemLimit() int64 { return smallest(machineMemory(), jobLimit()) }

func machineMemory() int64 {
	var status struct { // MEMORYSTATUSEX
		length    uint32
		_         uint32
		totalPhys uint64
		_         [6]uint64
	}
	status.length = uint32(unsafe.Sizeof(status))
	query := windows.NewLazySystemDLL("kernel32.dll").NewProc("GlobalMemoryStatusEx")
	if ok, _, _ := query.Call(uintptr(unsafe.Pointer(&status))); ok == 0 {
		return 0
	}
	return int64(status.totalPhys)
}

// jobLimit returns the limit of the process's job object, which is how a Windows container is limited, or 0.
func jobLimit() int64 {
	var info windows.JOBOBJECT_EXTENDED_LIMIT_INFORMATION
	query := windows.NewLazySystemDLL("kernel32.dll").NewProc("QueryInformationJobObject")
	ok, _, _ := query.Call(0, windows.JobObjectExtendedLimitInformation, uintptr(unsafe.Pointer(&info)), unsafe.Sizeof(info), 0)
	if ok == 0 {
		return 0
	}
	var limit int64
	if info.BasicLimitInformation.LimitFlags&windows.JOB_OBJECT_LIMIT_JOB_MEMORY != 0 {
		limit = int64(info.JobMemoryLimit)
	}
	if info.BasicLimitInformation.LimitFlags&windows.JOB_OBJECT_LIMIT_PROCESS_MEMORY != 0 {
		limit = smallest(limit, int64(info.ProcessMemoryLimit))
	}
	return limit
}
