package kubelet

import (
	"context"
	"fmt"
	"io/fs"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/internal/node/podstate"
)

// kubeletScore is the kubelet's oom_score_adj, below that of any container.
const kubeletScore = -999

// machineFacts are the properties of a machine that a container node depends on.
type machineFacts struct {
	driver, configured string // cgroup drivers of the runtime and of Config
	systemd, busctl    bool
	unified            bool
	swap, limitsSwap   bool
}

// problems returns what is wrong with a machine and how to fix it, as Node events.
func (m machineFacts) problems() []podstate.Failure {
	var out []podstate.Failure
	add := func(reason, message string) { out = append(out, podstate.Failure{Reason: reason, Message: message}) }
	const driver = "CgroupDriver"
	if m.configured != "" && m.configured != m.driver {
		add(driver, fmt.Sprintf("Config.CgroupDriver is %s, but the runtime uses %s, which the kubelet follows: remove the setting", m.configured, m.driver))
	}
	switch {
	case m.driver == "":
		add(driver, "The runtime does not report its cgroup driver, so pods have no cgroups or shared limits: set Config.CgroupDriver to systemd or cgroupfs")
	case m.driver == driverSystemd && !m.systemd:
		add(driver, "The runtime uses the systemd cgroup driver, but systemd is not running: set SystemdCgroup = false for containerd, or cgroup_manager = \"cgroupfs\" for CRI-O")
	case m.driver == driverSystemd && !m.busctl:
		add(driver, "busctl is not in PATH, so pods have no cgroups or shared limits: install it with systemd, and D-Bus")
	case m.driver == driverCgroupfs && m.systemd && m.unified:
		add(driver, "The runtime uses the cgroupfs driver while systemd manages cgroup v2: drain the node, and set SystemdCgroup = true for containerd, or cgroup_manager = \"systemd\" for CRI-O")
	}
	if m.swap && (!m.unified || !m.limitsSwap) {
		add("SwapEnabled", "The machine has swap that the kubelet cannot deny to containers: run swapoff -a and remove it from /etc/fstab, or boot with cgroup v2 and swap accounting")
	}
	return out
}

// checkMachine reports the machine's problems, and protects the kubelet from the OOM killer. It returns false if the runtime is unavailable.
func (k *Kubelet) checkMachine(ctx context.Context) bool {
	f, err := k.features(ctx)
	if err != nil || !f.containers {
		return err == nil
	}
	_, noSystemd := fs.Stat(k.files, "run/systemd/system")
	_, noBusctl := exec.LookPath("busctl")
	swaps, _ := fs.ReadFile(k.files, "proc/swaps") // a kernel without swap has no such file
	facts := machineFacts{
		driver: f.driver, configured: k.config.CgroupDriver, systemd: noSystemd == nil, busctl: noBusctl == nil,
		unified: unified(k.cgroups.root), swap: strings.Contains(strings.TrimSpace(string(swaps)), "\n"), limitsSwap: limitsSwap(k.cgroups.root),
	}
	for _, p := range facts.problems() {
		k.logger.Warn(p.Message)
		k.nodeEvent(corev1.EventTypeWarning, p.Reason, p.Message)
	}
	if k.ownsMachine {
		if err := write(filepath.FromSlash("/proc/self/oom_score_adj"), strconv.Itoa(kubeletScore)); err != nil {
			k.logger.Info("the kernel may kill the kubelet before its pods when memory runs out: lowering oom_score_adj needs CAP_SYS_RESOURCE", zap.Error(err))
		}
	}
	k.syncNodeCgroups(ctx, f.driver)
	return true
}
