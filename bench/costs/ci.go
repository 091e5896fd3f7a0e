package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

const ciPackage = "github.com/keelson-dev/keelson/examples/ci"

type (
	ciSpec struct {
		Script string `json:"script"`
	}
	ciStatus struct {
		Phase   string `json:"phase,omitempty"`
		Message string `json:"message,omitempty"`
	}
)

// ciJobs is the client's view of the example's kind.
var ciJobs = kind.Must(kind.Define[ciSpec, ciStatus]("ci.example.com/v1", "Job"))

// installation is a server and a runner of examples/ci, and their client.
type installation struct {
	program, dir   string
	server, runner *exec.Cmd
	config         https.Config
	admin          *https.Client
	batches        int
}

func (p *plan) measureCI(ctx context.Context, s *subject) (err error) {
	in := &installation{program: p.ci, dir: s.dir}
	defer func() { err = errors.Join(err, in.stop()) }()
	if err := in.start(ctx); err != nil {
		return err
	}
	if err := in.runJobs(ctx, min(p.ciJobs, callers)); err != nil { // to warm up
		return err
	}
	var total ciCounters
	for done := 0; done < p.ciJobs; done += turnLength {
		s.turns.pass()
		before, beforeErr := in.counters(ctx)
		err := in.runJobs(ctx, min(turnLength, p.ciJobs-done))
		after, afterErr := in.counters(ctx)
		if err := errors.Join(beforeErr, err, afterErr); err != nil {
			return err
		}
		total.machine += after.machine - before.machine
		total.server += after.server - before.server
		total.runner += after.runner - before.runner
		total.revision += after.revision - before.revision
	}
	s.note("job of examples/ci: CPU time of the machine, µs", microseconds(total.machine, p.ciJobs))
	s.note("job of examples/ci: CPU time of the control plane, µs", microseconds(total.server, p.ciJobs))
	s.note("job of examples/ci: CPU time of the runner and its children, µs", microseconds(total.runner, p.ciJobs))
	s.note("job of examples/ci: writes", float64(total.revision)/float64(p.ciJobs))
	if s.profile != "" {
		err = in.profile(ctx, s.profilePath("ci")+".cpu")
	}
	s.turns.pass() // so that the other build does not work while this one stops
	return err
}

func (in *installation) start(ctx context.Context) error {
	kubeconfig := filepath.Join(in.dir, "kubeconfig")
	server, err := in.command("server", "--listen", freePort, "--kubeconfig", kubeconfig)
	if err != nil {
		return err
	}
	out, err := server.StdoutPipe()
	if err != nil {
		return err
	}
	if err := server.Start(); err != nil {
		return err
	}
	in.server = server
	if _, err := bufio.NewReader(out).ReadString('\n'); err != nil { // it prints how runners join once it is ready
		return fmt.Errorf("the server has not started: %w", err)
	}
	join, err := exec.CommandContext(ctx, in.program, "token", "create", "agent", "--kubeconfig", kubeconfig).Output()
	if err != nil {
		return fmt.Errorf("token create: %w", err)
	}
	runner, err := in.command("runner", append(strings.Fields(string(join)), "--name", "runner", "--cpus", "4")...)
	if err != nil {
		return err
	}
	if err := runner.Start(); err != nil {
		return err
	}
	in.runner = runner
	err = poll(ctx, 20*time.Millisecond, "the kubeconfig", func() (bool, error) {
		in.config, err = https.LoadKubeconfig(kubeconfig)
		return err == nil, nil
	})
	if err == nil {
		in.admin, err = https.New(in.config)
	}
	return err
}

// command returns a command of the example that logs to a file.
func (in *installation) command(name string, args ...string) (*exec.Cmd, error) {
	log, err := os.Create(filepath.Join(in.dir, name+".log"))
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(in.program, append([]string{name, "--data-dir", filepath.Join(in.dir, name)}, args...)...)
	cmd.Stderr = log
	return cmd, nil
}

func (in *installation) stop() (err error) {
	if in.admin != nil {
		err = in.admin.Close()
	}
	for _, cmd := range []*exec.Cmd{in.runner, in.server} {
		if cmd == nil {
			continue
		}
		late := time.AfterFunc(time.Minute, func() { _ = cmd.Process.Kill() }) // Wait reports it
		_ = cmd.Process.Signal(syscall.SIGTERM)                                // likewise if it has exited
		log := cmd.Stderr.(*os.File)
		if waitErr := cmd.Wait(); waitErr != nil {
			text, _ := os.ReadFile(log.Name()) // it only adds to the error
			err = errors.Join(err, fmt.Errorf("the %s: %w: %s", cmd.Args[1], waitErr, text[max(0, len(text)-2000):]))
		}
		late.Stop()
		err = errors.Join(err, log.Close())
	}
	return err
}

// runJobs queues n jobs at once, and returns when they have succeeded. It asks only about the last until then, which costs little.
func (in *installation) runJobs(ctx context.Context, n int) error {
	in.batches++
	api, batch := client.For(in.admin, ciJobs), labels.Set{"batch": strconv.Itoa(in.batches)}
	name := func(i int) string { return fmt.Sprintf("job-%d-%03d", in.batches, i) }
	err := drive(n, func(i int) error {
		j := ciJobs.New()
		j.Namespace, j.Name, j.Labels, j.Spec.Script = metav1.NamespaceDefault, name(i), batch, "echo done"
		_, err := api.Create(ctx, j)
		return err
	})
	if err != nil {
		return err
	}
	return poll(ctx, 200*time.Millisecond, "the jobs to succeed", func() (bool, error) {
		last, err := api.Get(ctx, metav1.NamespaceDefault, name(n-1))
		if err != nil || (last.Status.Phase != "Succeeded" && last.Status.Phase != "Failed") {
			return false, err
		}
		page, err := api.List(ctx, client.Labels(batch.AsSelector()))
		succeeded := 0
		for _, j := range page.Items {
			switch j.Status.Phase {
			case "Succeeded":
				succeeded++
			case "Failed":
				return false, fmt.Errorf("the job %s has failed: %s", j.Name, j.Status.Message)
			}
		}
		return succeeded == n, err
	})
}

// ciCounters are CPU times, and the store's revision.
type ciCounters struct {
	machine, server, runner time.Duration
	revision                int64
}

func (in *installation) counters(ctx context.Context) (ciCounters, error) {
	page, listErr := client.For(in.admin, kind.Namespace).List(ctx)
	server, serverErr := treeUsage(in.server.Process.Pid)
	runner, runnerErr := treeUsage(in.runner.Process.Pid)
	machine, err := machineCPU()
	counters := ciCounters{machine: machine, server: server.cpu, runner: runner.cpu, revision: page.Revision}
	return counters, errors.Join(listErr, serverErr, runnerErr, err)
}

// profile runs further jobs while the server takes a CPU profile.
func (in *installation) profile(ctx context.Context, file string) error {
	saved := make(chan error, 1)
	go func() { saved <- in.download(ctx, "/debug/pprof/profile?seconds=20", file) }()
	for len(saved) == 0 {
		if err := in.runJobs(ctx, turnLength); err != nil {
			return errors.Join(err, <-saved)
		}
	}
	return <-saved
}

func (in *installation) download(ctx context.Context, path, file string) error {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(in.config.CAData)
	certificate, certificateErr := tls.X509KeyPair(in.config.CertData, in.config.KeyData)
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, in.config.Server+path, nil)
	if err := errors.Join(certificateErr, err); err != nil {
		return err
	}
	transport := http.Transport{
		DisableKeepAlives: true,
		TLSClientConfig:   &tls.Config{RootCAs: roots, ServerName: in.config.ServerName, Certificates: []tls.Certificate{certificate}},
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	data, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s: %s", path, response.Status, data)
	}
	return os.WriteFile(file, data, 0o644)
}
