package runtimetest

import (
	"fmt"
	"slices"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// These scripts exit with 0 if their process has got what the test has set, and otherwise with 1. They use only commands that are built
// into a shell, so they need no PATH.
const (
	argsScript = `test "$#:$1:$2:$3" = '3:two words::*'`
	envScript  = `test "$WORDS:$PAIR:${EMPTY-unset}:$HOME" = 'two words:a=b::/suite'`
	dirScript  = `test . -ef ` + workingDir

	workingDir = "/usr" // machines and images have it, and a runtime with images would create it
)

func suiteArgs() []string { return []string{"sh", "two words", "", "*"} } // the first becomes $0

func suiteEnv() map[string]string {
	return map[string]string{"WORDS": "two words", "PAIR": "a=b", "EMPTY": "", "HOME": "/suite"}
}

func testArgs(b *bench) {
	b.succeeds(argsScript, fmt.Sprintf("Args %q", suiteArgs()), func(config *runtimeapi.ContainerConfig) { config.Args = suiteArgs() })
}

func testEnv(b *bench) {
	b.succeeds(envScript, fmt.Sprintf("Env %q", suiteEnv()), func(config *runtimeapi.ContainerConfig) {
		for name, value := range suiteEnv() {
			config.Envs = append(config.Envs, &runtimeapi.KeyValue{Key: name, Value: []byte(value)})
		}
	})
}

func testWorkingDir(b *bench) {
	b.succeeds(dirScript, "WorkingDir "+workingDir, func(config *runtimeapi.ContainerConfig) { config.WorkingDir = workingDir })
}

// succeeds runs a script in a container with a setting, and requires the exit code 0.
func (b *bench) succeeds(script, setting string, set func(*runtimeapi.ContainerConfig)) {
	b.Helper()
	next := b.watch()
	config := b.containerConfig("c", exiting(0))
	config.Image.Image, config.Command = b.suite.ShellImage, []string{"/bin/sh", "-c", script}
	set(config)

	id, err := b.rt.CreateContainer(b.ctx, b.pod(), config, b.podConfig("one"))
	b.ok("CreateContainer with "+setting, err)
	b.ok("StartContainer with "+setting, b.rt.StartContainer(b.ctx, id))
	b.equal(fmt.Sprintf("with %s, the exit code of the script `%s`", setting, script), 0, b.exit(next, id).ExitCode)
}

// inspect imitates these scripts for Script. A process without a WorkingDir may come from a driver that has no files.
func inspect(p Process) (succeeds, known bool) {
	switch p.Command[2] {
	case argsScript:
		return slices.Equal(p.Command[3:], suiteArgs()), true
	case envScript:
		for name, want := range suiteEnv() {
			if value, ok := p.Env[name]; !ok || value != want {
				return false, true
			}
		}
		return true, true
	case dirScript:
		return p.WorkingDir == workingDir || p.WorkingDir == "", true
	}
	return false, false
}
