package reexec

import (
	"os"
	"strconv"
)

// mainEnv holds the pid of a process that has called process.Main. Children that inherit it have another pid.
const mainEnv = "KEELSON_SUPERVISOR_MAIN"

// Allow records the call.
func Allow() {
	_ = os.Setenv(mainEnv, strconv.Itoa(os.Getpid())) // it fails only for an invalid name
}

// Allowed reports whether this process has called Allow.
func Allowed() bool { return os.Getenv(mainEnv) == strconv.Itoa(os.Getpid()) }
