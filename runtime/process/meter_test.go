package process_test

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/host/confinement"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	kruntime "github.com/keelson-dev/keelson/runtime"
	"github.com/keelson-dev/keelson/runtime/process"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

type resources = runtimeapi.LinuxContainerResources

// unitAgentEnv makes the test binary an agent that runs the unit in its value, as JSON, until it is killed.
const unitAgentEnv = "KEELSON_TEST_UNIT_AGENT"

// unit is a metered sandbox with one container, "c", that runs a script.
type unit struct {
	Config   process.Config
	Logs     string
	Script   string
	Limits   *resources
	Tethered bool

	StopSignal runtimeapi.Signal
}

func (u unit) create(ctx context.Context, r *process.Runtime) (sandbox, container string, err error) {
	pod := podConfig(fmt.Sprint("unit", time.Now().UnixNano()))
	pod.LogDirectory = u.Logs
	pod.Annotations = map[string]string{kruntime.MeterAnnotation: "true", kruntime.TetherAnnotation: fmt.Sprint(u.Tethered)}
	pod.Annotations[confinement.UnitAnnotation] = "true"
	if sandbox, err = r.RunPodSandbox(ctx, pod, ""); err != nil {
		return "", "", err
	}
	config := containerConfig("c", "sh", "-c", u.Script)
	config.StopSignal = u.StopSignal
	config.Linux = &runtimeapi.LinuxContainerConfig{Resources: u.Limits}
	container, err = r.CreateContainer(ctx, sandbox, config, pod)
	return sandbox, container, err
}

func (u unit) start(t *testing.T, r *process.Runtime) (*pod, string) {
	t.Helper()
	u.Logs = t.TempDir()
	sandbox, id, err := u.create(t.Context(), r)
	require.NoError(t, err)
	require.NoError(t, r.StartContainer(t.Context(), id))
	return &pod{T: t, r: r, id: sandbox, logs: u.Logs}, id
}

func runUnitAgent(encoded string) {
	must := func(err error) {
		if err != nil {
			panic(err)
		}
	}
	var u unit
	must(json.Unmarshal([]byte(encoded), &u))
	r, err := process.New(u.Config)
	must(err)
	sandbox, id, err := u.create(context.Background(), r)
	must(err)
	must(r.StartContainer(context.Background(), id))
	fmt.Println(sandbox, id)
	time.Sleep(time.Hour)
	os.Exit(1)
}

func (p *pod) usage(id string) (time.Duration, int64) {
	p.Helper()
	cpu, memory, err := p.r.ContainerUsage(p.Context(), id)
	require.NoError(p, err)
	return cpu, memory
}

// allocate is a command that uses that much memory.
func allocate(megabytes int) string {
	return fmt.Sprintf("dd if=/dev/zero of=/dev/null bs=%d count=1", megabytes<<20)
}

func TestSuiteOfUsage(t *testing.T) {
	runtimetest.Suite{Usage: true, Open: func(t *testing.T) kruntime.Runtime { return open(t, process.Config{}) }}.Run(t)
}

func TestUsageWithoutCgroup(t *testing.T) {
	config := process.Config{Root: filepath.Join(t.TempDir(), "root")}
	r := open(t, config)
	p, id := unit{Script: allocate(200) + "; exit 3"}.start(t, r)
	p.exit(id)
	require.NoError(t, r.Close(t.Context()))

	p.r = open(t, config)
	cpu, memory := p.usage(id)
	require.Positive(t, cpu)
	require.InDelta(t, 215<<20, memory, 15<<20)
}

func BenchmarkStart(b *testing.B) {
	for name, limits := range map[string]*resources{
		"no limits": nil,
		"limits":    {CpuQuota: 100_000, MemoryLimitInBytes: 64 << 20, Unified: map[string]string{"pids.max": "64"}},
	} {
		b.Run(name, func(b *testing.B) {
			if limits != nil {
				testenv.NeedCgroups(b)
			}
			r, err := process.New(process.Config{Root: b.TempDir()})
			require.NoError(b, err)
			defer r.Close(b.Context())
			u := unit{Script: "sleep 1000", Limits: limits, Logs: b.TempDir(), Tethered: true}
			for b.Loop() {
				sandbox, id, err := u.create(b.Context(), r)
				require.NoError(b, err)
				require.NoError(b, r.StartContainer(b.Context(), id))
				b.StopTimer()
				require.NoError(b, r.RemovePodSandbox(b.Context(), sandbox))
				b.StartTimer()
			}
		})
	}
}
