// Vms is an orchestrator without pods. Its kinds are Machine and VM, and a VM is a process.
//
//	go run ./examples/vms server --data-dir ./plane --kubeconfig ./kubeconfig
//	KEELSON_TOKEN=$(go run ./examples/vms token create agent) go run ./examples/vms agent --data-dir ./m1 --name m1
//
// See docs/orchestrators.md.
package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/cli"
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
	cfg := controlplane.Config{
		Parts: app.Parts{app.Agents(machines), vms},
		Agents: []controlplane.Agents{{
			Units: vms.Kind(), Field: "spec.machine", Subresources: []string{"log"}, Timeout: 20 * time.Second,
		}},
		Scheduler: scheduler.Config{Workload: scheduler.Place(vms, machines, asPod, asNode, bind)},
		Stages:    []scheduler.Plugin{sameRack{}},
	}
	machine := machines.New()
	h := newHost(machine)
	commands := cli.New(cli.App{
		Name: "vms", Config: &cfg, Agent: &h.cfg, RunAgent: h.run, Kubeconfig: "kubeconfig", JSONLogs: true,
	})
	commands.Server.Aliases = []string{"serve"}
	commands.Agent.Flags().Int64Var(&machine.Status.CPUs, "cpus", 4, "CPUs to offer")
	rack := commands.Agent.Flags().String("rack", "default", "rack of this machine")
	commands.Agent.PreRun = func(*cobra.Command, []string) { metav1.SetMetaDataLabel(&machine.ObjectMeta, "rack", *rack) }
	cli.Main(commands.Root)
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
