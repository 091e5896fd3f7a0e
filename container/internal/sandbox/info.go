package sandbox

import (
	"encoding/json"
	"strings"
)

// Info holds the details that a runtime reports about a sandbox or container. Fields that it does not report are zero.
type Info struct {
	PID          int // of the first process, on the machine
	Network      Network
	SharedMemory string // the path on the machine of what is mounted at /dev/shm
}

// Network is the path of a network namespace in which a sandbox's processes have their sockets.
type Network string

// ParseInfo reads the field Info of a verbose status.
func ParseInfo(verbose map[string]string) Info {
	var status struct {
		PID         int
		RuntimeType string
		RuntimeSpec struct {
			Mounts []struct{ Destination, Source string }
			Linux  struct{ Namespaces []struct{ Type, Path string } }
		}
	}
	if err := json.Unmarshal([]byte(verbose["info"]), &status); err != nil {
		return Info{}
	}
	if !strings.HasPrefix(status.RuntimeType, "io.containerd.runc.") { // gVisor and Kata have kernels of their own
		return Info{}
	}
	info := Info{PID: status.PID}
	for _, namespace := range status.RuntimeSpec.Linux.Namespaces {
		if namespace.Type == "network" {
			info.Network = Network(namespace.Path)
		}
	}
	for _, mount := range status.RuntimeSpec.Mounts {
		if mount.Destination == "/dev/shm" {
			info.SharedMemory = mount.Source
		}
	}
	return info
}
