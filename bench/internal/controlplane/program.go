package controlplane

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"strconv"
	"strings"

	"github.com/keelson-dev/keelson/internal/tests/testport"
)

// Program is a running Kubernetes binary.
type Program struct {
	URL    string        // where it serves profiles
	Exited chan struct{} // closed when it has exited

	cmd *exec.Cmd
	log string
}

// Execute starts a binary that serves at an address. Its output goes to the file log.
func Execute(binary, log, addr string, args ...string) (*Program, error) {
	file, err := os.Create(log)
	if err != nil {
		return nil, err
	}
	p := &Program{URL: "https://" + addr, Exited: make(chan struct{}), cmd: exec.Command(binary, args...), log: log}
	p.cmd.Stdout, p.cmd.Stderr = file, file
	if err := errors.Join(p.cmd.Start(), file.Close()); err != nil {
		return nil, err
	}
	go func() {
		_ = p.cmd.Wait() // only reports how it was killed
		close(p.Exited)
	}()
	return p, nil
}

// PID returns the process ID.
func (p *Program) PID() int { return p.cmd.Process.Pid }

// Stop kills the process, whose files are discarded, and waits for it to exit.
func (p *Program) Stop() error {
	err := p.cmd.Process.Kill()
	if errors.Is(err, os.ErrProcessDone) {
		err = nil
	}
	<-p.Exited
	return err
}

// Said returns the end of the process's output.
func (p *Program) Said() string {
	text, err := os.ReadFile(p.log)
	if err != nil {
		return err.Error()
	}
	lines := bytes.Split(bytes.TrimSpace(text), []byte("\n"))
	return string(bytes.Join(lines[max(0, len(lines)-20):], []byte("\n")))
}

// memory makes the process run a garbage collection, and returns its live memory. Source: runtime/pprof's heap profile, which the
// Kubernetes binaries serve to authorized users.
func (p *Program) memory(ctx context.Context, c *Credentials) (m Memory, err error) {
	config, err := c.TLS()
	if err != nil {
		return m, err
	}
	transport := &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, p.URL+"/debug/pprof/heap?gc=1&debug=1", nil)
	if err != nil {
		return m, err
	}
	res, err := transport.RoundTrip(req)
	if err != nil {
		return m, err
	}
	defer func() { _ = res.Body.Close() }() // it was only read
	lines := bufio.NewScanner(res.Body)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		name, figure, _ := strings.Cut(lines.Text(), " = ")
		into := map[string]*uint64{"# HeapAlloc": &m.Live, "# Stack": &m.Stacks}[name]
		if into == nil {
			continue
		}
		figure, _, _ = strings.Cut(figure, " / ") // stacks in use, and reserved
		if *into, err = strconv.ParseUint(figure, 10, 64); err != nil {
			return m, err
		}
	}
	if m.Live == 0 || m.Stacks == 0 {
		return m, errors.Join(fmt.Errorf("bench: the profile of %s (%s) does not tell its heap and stacks", p.cmd.Path, res.Status), lines.Err())
	}
	return m, nil
}

// FreeAddr returns an address on loopback that is reserved until this process exits.
func FreeAddr() (string, error) {
	address, _, err := testport.Hold(netip.MustParseAddr("127.0.0.1"))
	return address.String(), err
}
