package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/bench/internal/measure"
	"github.com/keelson-dev/keelson/proxy"
	"github.com/keelson-dev/keelson/proxy/dns"
	"github.com/keelson-dev/keelson/proxy/nftables"
)

// Member is the process that runs Keelson's proxy or DNS server, until it exits.
type Member struct{ measure.Profiles }

func serveMember() error { return measure.Serve(&Member{}, os.Stdin, os.Stdout) }

// Proxy starts the proxy.
func (*Member) Proxy(kubeconfig string, _ *struct{}) error {
	c, err := https.FromKubeconfig(kubeconfig)
	if err != nil {
		return err
	}
	log, err := zap.NewProduction(zap.IncreaseLevel(zap.WarnLevel))
	if err != nil {
		return err
	}
	dataplane, err := nftables.New(nftables.Config{PodCIDRs: []netip.Prefix{netip.MustParsePrefix(podCIDR)}, Logger: log})
	if err != nil {
		return err
	}
	p, err := proxy.New(c, dataplane, proxy.Config{NodeName: nodeName, Logger: log})
	if err == nil {
		go runUntilExit(p.Run)
	}
	return err
}

// DNS starts the DNS server.
func (*Member) DNS(kubeconfig string, _ *struct{}) error {
	c, err := https.FromKubeconfig(kubeconfig)
	if err != nil {
		return err
	}
	s, err := dns.New(c, dns.Config{Addr: dnsAddr(0), Upstreams: []string{upstreamAddr}})
	if err == nil {
		go runUntilExit(s.Run)
	}
	return err
}

func runUntilExit(run func(context.Context) error) {
	fmt.Fprintln(os.Stderr, "network:", run(context.Background()))
}

// server is a running process of either side.
type server struct {
	pid    int
	member *measure.Process // nil for a peer
	stop   func() error
}

func startMember(method, kubeconfig string) (*server, error) {
	p, err := measure.Start()
	if err != nil {
		return nil, err
	}
	if err := p.RPC.Call("Member."+method, kubeconfig, &struct{}{}); err != nil {
		return nil, errors.Join(err, p.Stop())
	}
	return &server{p.PID(), p, p.Stop}, nil
}

// startPeer starts a binary whose one argument names a file with its configuration. If it exits early, stop returns its output.
func startPeer(ctx context.Context, binary, flag, file, configuration string) (*server, error) {
	if err := os.WriteFile(file, []byte(configuration), 0o600); err != nil {
		return nil, err
	}
	var out strings.Builder
	cmd := exec.CommandContext(ctx, binary, flag, file)
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	return &server{pid: cmd.Process.Pid, stop: func() error {
		_ = cmd.Process.Kill() // Wait tells whether it had exited
		if err := cmd.Wait(); cmd.ProcessState.Exited() {
			return errors.Join(fmt.Errorf("network: %s exited: %s", binary, out.String()), err)
		}
		return nil
	}}, nil
}

// cpu returns the CPU time of the process and of the children that it has waited for.
func (s *server) cpu() (time.Duration, error) {
	u, err := measure.Of(s.pid)
	if err != nil {
		return 0, err
	}
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", s.pid))
	if err != nil {
		return 0, err
	}
	fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
	for _, field := range fields[13:15] { // cutime and cstime; see proc_pid_stat(5)
		ticks, err := strconv.Atoi(field)
		if err != nil {
			return 0, err
		}
		u.CPU += time.Duration(ticks) * 10 * time.Millisecond
	}
	return u.CPU, nil
}
