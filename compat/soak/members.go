package main

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/internal/tests/testport"
)

// members are processes of examples/kvstore.
type members struct {
	program, dir   string
	peers, clients []string // addresses
	running        []*exec.Cmd
}

func startMembers(program, dir string) (*members, error) {
	m := &members{program: program, dir: dir}
	for range 3 {
		for _, to := range []*[]string{&m.peers, &m.clients} {
			addr, _, err := testport.Hold(netip.MustParseAddr("127.0.0.1")) // until this process exits
			if err != nil {
				return nil, err
			}
			*to = append(*to, addr.String())
		}
	}
	for i := range m.peers {
		cmd, err := m.start(i)
		if err != nil {
			m.stop()
			return nil, err
		}
		m.running = append(m.running, cmd)
	}
	return m, nil
}

func (m *members) start(i int) (*exec.Cmd, error) {
	var peers []string
	for k, addr := range m.peers {
		peers = append(peers, fmt.Sprintf("m%d=%s", k, addr))
	}
	name := fmt.Sprintf("m%d", i)
	cmd := exec.Command(m.program, "--name="+name, "--peers="+strings.Join(peers, ","), "--data-dir="+filepath.Join(m.dir, name),
		"--listen-client="+m.clients[i])
	cmd.Stderr = os.Stderr
	return cmd, cmd.Start()
}

func (m *members) endpoints() string { return "http://" + strings.Join(m.clients, ",http://") }

// killEach kills one member after the other until ctx ends, starts each again at once, and returns how many it were.
func (m *members) killEach(ctx context.Context, every time.Duration) (killed int) {
	if every <= 0 {
		return 0
	}
	for {
		select {
		case <-time.After(every):
		case <-ctx.Done():
			return killed
		}
		i := killed % len(m.running)
		_ = m.running[i].Process.Kill()
		_ = m.running[i].Wait()
		killed++
		cmd, err := m.start(i)
		if err != nil {
			fmt.Fprintln(os.Stderr, "soak: a member does not start again:", err)
			return killed
		}
		m.running[i] = cmd
	}
}

func (m *members) stop() {
	for _, cmd := range m.running {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}
}
