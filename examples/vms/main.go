// Vms is an orchestrator without pods. Its kinds are Machine and VM, and a VM is a process.
//
//	go run ./examples/vms serve --data-dir ./plane --kubeconfig ./kubeconfig
//	go run ./examples/vms agent --data-dir ./m1 --name m1 --join URL --ca-hash HASH --token TOKEN
//
// The first command prints the flags for the second. See docs/orchestrators.md.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"runtime/debug"
	"syscall"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/scheduler"
)

type (
	// Machine is the object of an agent.
	Machine = kind.Object[struct{}, MachineStatus]
	// MachineStatus is what an agent offers.
	MachineStatus struct {
		CPUs int64 `json:"cpus"`
	}
	// VM is a process that runs on some machine.
	VM = kind.Object[VMSpec, VMStatus]
	// VMSpec describes a VM. The scheduler sets Machine.
	VMSpec struct {
		Command []string `json:"command"`
		CPUs    int64    `json:"cpus,omitempty"`
		Machine string   `json:"machine,omitempty"`
	}
	// VMStatus is written by the VM's agent.
	VMStatus struct {
		State string `json:"state,omitempty"`
	}
)

var (
	machines = kind.Must(kind.Define[struct{}, MachineStatus]("vms.example.com/v1", "Machine")).ClusterScoped().With(kind.Strategy{
		Columns: []kind.Column{{Name: "Ready", Type: "boolean", Cell: func(m kind.Instance, _ time.Time) any { return agent.Ready(m) }}},
	})
	vms = kind.Must(kind.Define[VMSpec, VMStatus]("vms.example.com/v1", "VM")).With(kind.Strategy{Columns: []kind.Column{
		{Name: "Machine", Cell: func(vm kind.Instance, _ time.Time) any { return vm.(*VM).Spec.Machine }},
		{Name: "State", Cell: func(vm kind.Instance, _ time.Time) any {
			if vm.(*VM).Spec.Machine == "" {
				return "Pending"
			}
			return vm.(*VM).Status.State
		}},
	}})
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	log, err := zap.NewProduction(zap.IncreaseLevel(zap.WarnLevel))
	commands := map[string]func(context.Context, *flag.FlagSet, *zap.Logger) error{"serve": serve, "agent": runAgent}
	if len(os.Args) < 2 || commands[os.Args[1]] == nil {
		err = errors.New("usage: vms serve|agent [flags]")
	}
	if err == nil {
		err = commands[os.Args[1]](ctx, flag.NewFlagSet(os.Args[1], flag.ExitOnError), log)
	}
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "vms:", err)
		os.Exit(1)
	}
}

func serve(ctx context.Context, flags *flag.FlagSet, log *zap.Logger) error {
	dataDir := flags.String("data-dir", "", "directory for the control plane's state; empty means in memory")
	listen := flags.String("listen", "127.0.0.1:6443", "address of the HTTPS API")
	kubeconfig := flags.String("kubeconfig", "kubeconfig", "file to write the administrator's kubeconfig to")
	timeout := flags.Duration("timeout", 20*time.Second, "how long a machine may be silent before its VMs move")
	_ = flags.Parse(os.Args[2:]) // exits on an error
	debug.SetMemoryLimit(controlplane.SoftMemoryLimit())
	cp, err := controlplane.New(controlplane.Config{
		DataDir: *dataDir, Listen: *listen, Logger: log,
		Kinds:     []*kind.Kind{machines.Kind(), vms.Kind()},
		Agents:    []controlplane.Agents{{Kind: machines.Kind(), Units: vms.Kind(), Field: "spec.machine", Subresources: []string{"log"}, Timeout: *timeout}},
		Scheduler: scheduler.Config{Workload: scheduler.Place(vms, machines, asPod, asNode, bind)},
		Stages:    []scheduler.Plugin{sameRack{}},
	})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stopped := make(chan error, 1)
	go func() { stopped <- cp.Run(ctx) }()
	if err = announce(ctx, cp, *kubeconfig); err != nil {
		cancel()
	}
	return cmp.Or(<-stopped, err)
}

// announce writes the kubeconfig and prints how to join.
func announce(ctx context.Context, cp *controlplane.ControlPlane, path string) error {
	kubeconfig, err1 := cp.Kubeconfig(ctx)
	servers, err2 := cp.Servers(ctx)
	hash, err3 := cp.CAHash(ctx)
	token, err4 := cp.AgentToken(ctx, machines.Kind(), time.Hour)
	if err := cmp.Or(err1, err2, err3, err4); err != nil {
		return err
	}
	if err := kubeconfig.Write(path); err != nil {
		return err
	}
	_, err := fmt.Printf("agents join with: --join %s --ca-hash %s --token %s\n", servers[0], hash, token)
	return err
}

// asPod and asNode present the kinds to the scheduler, whose default plugins then count CPUs.
func asPod(vm *VM) *corev1.Pod {
	containers := []corev1.Container{{Resources: corev1.ResourceRequirements{Requests: cpus(vm.Spec.CPUs)}}}
	return &corev1.Pod{ObjectMeta: vm.ObjectMeta, Spec: corev1.PodSpec{NodeName: vm.Spec.Machine, Containers: containers}}
}

func asNode(m *Machine) *corev1.Node {
	return &corev1.Node{ObjectMeta: m.ObjectMeta, Status: corev1.NodeStatus{Allocatable: cpus(m.Status.CPUs)}}
}

func cpus(n int64) corev1.ResourceList {
	return corev1.ResourceList{corev1.ResourceCPU: *resource.NewQuantity(max(n, 1), resource.DecimalSI)}
}

func bind(ctx context.Context, c client.Client, vm *VM, machine string) error {
	vm = vms.Copy(vm)
	vm.Spec.Machine = machine
	_, err := client.For(c, vms).Update(ctx, vm)
	return err
}

// sameRack is a scheduler plugin that keeps a VM with the label rack on the machines of that rack.
type sameRack struct{}

func (sameRack) Name() string { return "SameRack" }

func (sameRack) Filter(c *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	if rack := c.Unit.Object.GetLabels()["rack"]; rack != "" && rack != t.Object.GetLabels()["rack"] {
		return scheduler.RejectForGood("machine(s) were not in rack %s", rack)
	}
	return nil
}
