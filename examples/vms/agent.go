package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"sync"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller"
)

// host runs the VMs that are bound to one machine.
type host struct {
	cfg     agent.Config
	client  client.Typed[*VM]
	mine    *controller.Informer[*VM]
	running map[controller.Key]*process // the controller has one worker
	waiting sync.WaitGroup
	wake    func(controller.Key)
}

type process struct {
	version string // the VM's UID and generation
	stop    context.CancelFunc
	exited  chan struct{}
	err     error // set before exited is closed
}

func newHost(machine *Machine) *host {
	mux := http.NewServeMux()
	h := &host{cfg: agent.Config{Object: machine, Handler: mux}, running: map[controller.Key]*process{}}
	mux.HandleFunc("GET /log/{namespace}/{name}", func(w http.ResponseWriter, r *http.Request) {
		http.ServeFile(w, r, h.logFile(controller.Key{Namespace: r.PathValue("namespace"), Name: r.PathValue("name")}))
	})
	return h
}

// run runs the agent, and the controller that starts and stops its VMs.
func (h *host) run(ctx context.Context, a *agent.Agent) error {
	m, err := controller.NewManager(a.Client(), controller.ManagerConfig{Logger: h.cfg.Logger})
	if err != nil {
		return err
	}
	m.AddStandby(a)
	h.client = client.For(a.Client(), vms)
	h.mine = controller.SelectedInformer(m, vms, controller.InformerConfig{FieldSelector: "spec.machine=" + h.cfg.Object.GetName()})
	c, err := controller.New(m, "vm", h, controller.Config{Workers: 1},
		controller.From(h.mine, func(vm *VM) []controller.Key { return []controller.Key{controller.KeyOf(vm)} }))
	if err != nil {
		return err
	}
	h.wake = c.Enqueue
	err = m.Run(ctx)
	for _, p := range h.running {
		p.stop()
	}
	h.waiting.Wait()
	return err
}

// Reconcile runs a VM's current version, and stops a VM that was deleted or has moved.
func (h *host) Reconcile(ctx context.Context, key controller.Key) (_ controller.Result, err error) {
	version := ""
	vm, bound := h.mine.Get(key.Namespace, key.Name)
	if bound {
		version = fmt.Sprint(vm.UID, "/", vm.Generation)
	}
	if p := h.running[key]; p != nil && p.version != version {
		p.stop()
		<-p.exited
		delete(h.running, key)
	}
	if !bound {
		return controller.Result{}, nil
	}
	if h.running[key] == nil {
		h.running[key] = h.start(key, version, vm.Spec.Command)
	}
	state := "Running"
	select {
	case <-h.running[key].exited:
		if state = "Stopped"; h.running[key].err != nil {
			state = "Failed: " + h.running[key].err.Error()
		}
	default:
	}
	_, err = h.client.MutateStatus(ctx, key.Namespace, key.Name, func(vm *VM) error { vm.Status.State = state; return nil })
	return controller.Result{}, err
}

func (h *host) start(key controller.Key, version string, command []string) *process {
	ctx, stop := context.WithCancel(context.Background())
	p := &process{version: version, stop: stop, exited: make(chan struct{})}
	h.waiting.Go(func() {
		p.err = run(ctx, command, h.logFile(key))
		close(p.exited)
		h.wake(key)
	})
	return p
}

func run(ctx context.Context, command []string, logFile string) error {
	if len(command) == 0 {
		return errors.New("spec.command is empty")
	}
	log, err := os.Create(logFile)
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Env = agent.Environ() // nil would pass on the agent's credentials
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, dieWithAgent()
	return errors.Join(cmd.Run(), log.Close())
}

func (h *host) logFile(key controller.Key) string {
	return filepath.Join(h.cfg.DataDir, key.Namespace+"_"+key.Name+".log")
}
