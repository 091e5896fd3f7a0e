package container_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/container"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	kruntime "github.com/keelson-dev/keelson/runtime"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// webPort in a readiness probe stands for the number of the port web.
const webPort = -1

// describeWithPort gives a container the number of its port web, if it has one, as $PORT: in its environment, and for such an argument.
func describeWithPort(j *job) container.Spec {
	spec, port := j.Spec.Container, j.Status.Port("web")
	if port == 0 {
		return spec
	}
	spec.Env = map[string]string{"PORT": strconv.Itoa(port)}
	maps.Copy(spec.Env, j.Spec.Container.Env)
	for _, args := range []*[]string{&spec.Args, &spec.Readiness.Command} {
		if i := slices.Index(*args, "$PORT"); i >= 0 {
			*args = slices.Replace(slices.Clone(*args), i, i+1, strconv.Itoa(port))
		}
	}
	if spec.Readiness.Port == webPort {
		spec.Readiness.Port = port
	}
	return spec
}

// mappingRuntime records the port mappings of the last sandbox.
type mappingRuntime struct {
	sharedFake
	mappings *[]string
}

func (r mappingRuntime) RunPodSandbox(ctx context.Context, config *runtimeapi.PodSandboxConfig, handler string) (string, error) {
	*r.mappings = nil
	for _, m := range config.PortMappings {
		*r.mappings = append(*r.mappings, fmt.Sprintf("%s %s:%d to %d", m.Protocol, m.HostIp, m.HostPort, m.ContainerPort))
	}
	return r.Runtime.RunPodSandbox(ctx, config, handler)
}

func TestPortMappings(t *testing.T) {
	onFake(t, runtimetest.Config{}, func(t *testing.T, s *site, m *fakeMachine) {
		var mappings []string
		m.agent = m.fleet.AddAgent(agentConfig(&container.Host{Open: func(context.Context, string) (kruntime.Runtime, error) {
			return mappingRuntime{sharedFake{m.rt}, &mappings}, nil
		}}))
		spec := s.script(ticks)
		spec.Needs.Ports = []agent.Port{{Name: "web"}, {Name: "game", UDP: true}, {Name: "admin", Private: true}}
		spec.Container.Ports = map[string]int{"web": 80}
		s.submit("own", spec)
		status := agenttest.WaitFor(m.fleet, jobs, "default", "own", func(j *job) bool { return j.Status.Available() }).Status
		require.Equal(t, []string{
			"TCP " + status.Address("web") + " to 80", fmt.Sprint("UDP ", status.Address("game"), " to ", status.Port("game")),
		}, mappings)
		s.cancel("own")

		for want, change := range map[string]func(*container.Spec){
			"its port web at 80, which needs a network of its own": func(s *container.Spec) { s.Network = container.HostNetwork },
			`the port "ssh", which the unit's Needs.Ports lack`:    func(s *container.Spec) { s.Ports = map[string]int{"ssh": 22} },
			"its port web at 0, want 1 to 65535":                   func(s *container.Spec) { s.Ports = map[string]int{"web": 0} },
		} {
			bad, name := spec, fmt.Sprint("bad-", len(want))
			change(&bad.Container)
			s.submit(name, bad)
			require.Contains(t, s.await(name, agent.UnitStatus.Ended).Message, want)
		}
	})
}
