package childenv

import (
	"os"
	"runtime"
)

// Inherited returns the variables of this process that a workload gets, as KEY=value. They describe the machine and the user. Any other
// may hold a credential.
func Inherited() []string {
	names := []string{"PATH", "HOME", "USER", "LANG", "TZ", "TMPDIR"}
	if runtime.GOOS == "windows" { // cmd, PowerShell and the system's libraries fail without these
		names = append(names,
			"PATHEXT", "ComSpec", "SystemRoot", "SystemDrive", "windir", "TEMP", "TMP", "PSModulePath",
			"USERNAME", "USERDOMAIN", "USERPROFILE", "HOMEDRIVE", "HOMEPATH", "APPDATA", "LOCALAPPDATA",
			"ProgramData", "ALLUSERSPROFILE", "ProgramFiles", "ProgramFiles(x86)", "ProgramW6432",
			"CommonProgramFiles", "CommonProgramFiles(x86)", "CommonProgramW6432",
			"OS", "COMPUTERNAME", "NUMBER_OF_PROCESSORS", "PROCESSOR_ARCHITECTURE")
	}
	env := []string{} // to package exec, nil means everything
	for _, name := range names {
		if value, ok := os.LookupEnv(name); ok {
			env = append(env, name+"="+value)
		}
	}
	return env
}
