package container

import (
	"fmt"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// tokensPath is where a container finds Task.TokenDir, if it cannot use the path on the machine.
const tokensPath = "/unit-tokens"

// addTokens gives the container Task.TokenDir, whose files the agent keeps current.
func (r *run) addTokens(config *runtimeapi.ContainerConfig, env map[string]string) error {
	if r.tokenDir == "" {
		return nil
	}
	if _, taken := env[agentapi.TokenDirVariable]; taken || r.mountsOver(tokensPath) {
		return fmt.Errorf("the unit needs tokens, so its container can neither set %s nor mount %s", agentapi.TokenDirVariable, tokensPath)
	}
	mount := &runtimeapi.Mount{HostPath: r.tokenDir, ContainerPath: tokensPath, Readonly: true}
	if r.usesMachinePaths(config) {
		mount = &runtimeapi.Mount{HostPath: r.tokenDir, ContainerPath: r.tokenDir, Readonly: !r.runsProcesses()}
	}
	env[agentapi.TokenDirVariable] = mount.ContainerPath
	config.Mounts = append(config.Mounts, mount)
	return nil
}
