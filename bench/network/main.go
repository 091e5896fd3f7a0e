package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/bench/internal/measure"
)

// insideVariable marks the process that runs in the benchmark's network namespace.
const insideVariable = "KEELSON_BENCH_NAMESPACE"

func main() { measure.Main(enterNamespace, serveMember) }

func enterNamespace(ctx context.Context, args []string) error {
	if os.Getenv(insideVariable) != "" {
		return command(ctx, args, os.Stdout)
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, "unshare", append([]string{"--net", self}, args...)...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), insideVariable+"=1"), os.Stdout, os.Stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	return cmd.Run()
}

// options are the command's flags.
type options struct {
	kubeProxy, coreDNS, profile string
	services, rounds, changes   int
	duration                    time.Duration
}

func command(ctx context.Context, args []string, out io.Writer) (err error) {
	var o options
	flags := flag.NewFlagSet("network", flag.ContinueOnError)
	flags.StringVar(&o.kubeProxy, "kube-proxy", "", "the kube-proxy binary; none measures Keelson's proxy alone")
	flags.StringVar(&o.coreDNS, "coredns", "", "the CoreDNS binary; none measures Keelson's DNS server alone")
	flags.StringVar(&o.profile, "profile", "", "file for a CPU profile of Keelson's DNS server")
	flags.IntVar(&o.services, "services", 10000, "how many Services")
	flags.IntVar(&o.rounds, "rounds", 3, "how often each server is measured")
	flags.IntVar(&o.changes, "changes", 10, "how many endpoint changes in a round")
	flags.DurationVar(&o.duration, "duration", 2*time.Second, "how long each kind of DNS query is sent in a round")
	if err := flags.Parse(args); err != nil {
		return err
	}
	inRange := o.services >= 1 && o.services <= 60000 && o.rounds >= 1 && o.changes >= 1 && o.changes <= o.services
	switch {
	case o.kubeProxy == "" && o.coreDNS == "":
		return errors.New("network: want -kube-proxy or -coredns; go -C bench doc ./network shows how to build them")
	case !inRange:
		return fmt.Errorf("network: -services %d -rounds %d -changes %d: want at least 1 of each, at most 60000 Services, and no more changes than Services", o.services, o.rounds, o.changes)
	}
	if err := prepareNamespace(ctx); err != nil {
		return err
	}
	load := measure.LoadAverage()
	c, err := startCluster(ctx, o.services)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.stop()) }()
	var b strings.Builder
	fmt.Fprintf(&b, "%d Services; machine: %s; load average %s when the run began\n", o.services, measure.Processor(), load)
	if o.coreDNS != "" {
		if err := compareDNS(ctx, c, o, &b); err != nil {
			return err
		}
	}
	if o.kubeProxy != "" {
		if err := compareProxies(ctx, c, o, &b); err != nil {
			return err
		}
	}
	_, err = io.WriteString(out, b.String())
	return err
}

// prepareNamespace makes the addresses of all Services and endpoints local. It refuses to change a real machine's network.
func prepareNamespace(ctx context.Context) error {
	interfaces, err := net.Interfaces()
	if err != nil {
		return err
	}
	for _, i := range interfaces {
		if i.Flags&net.FlagUp != 0 && i.Flags&net.FlagLoopback == 0 {
			return fmt.Errorf("network: the interface %s is up: want an empty network namespace", i.Name)
		}
	}
	return errors.Join(run(ctx, "ip", "link", "set", "lo", "up"), run(ctx, "ip", "address", "add", nodeIP+"/8", "dev", "lo"))
}

func run(ctx context.Context, program string, args ...string) error {
	if out, err := exec.CommandContext(ctx, program, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("network: %s %s: %w: %s", program, strings.Join(args, " "), err, out)
	}
	return nil
}

// comparison holds the samples of Keelson and of its peer, which has none if it is left out.
type comparison [2][]measure.Sample

// line writes one figure of both, and Keelson's ratio to its peer.
func (c comparison) line(b *strings.Builder, name string, format func(float64) string, figure func(measure.Sample) float64) {
	peer, ratio := "-", "-"
	if len(c[1]) > 0 {
		peer, ratio = format(measure.OfSamples(c[1], figure)), measure.Times(measure.Ratio(c[0], c[1], figure))
	}
	measure.Line(b, name, peer, format(measure.OfSamples(c[0], figure)), ratio)
}

// sides returns the indexes into a comparison, in the order of a round.
func sides(peer string, round int) []int {
	if peer == "none" {
		return []int{0}
	}
	return []int{round % 2, 1 - round%2}
}

// header begins a table, with the first line that the peer prints for --version.
func header(ctx context.Context, b *strings.Builder, name, binary string) error {
	if binary != "none" {
		out, err := exec.CommandContext(ctx, binary, "--version").Output()
		if err != nil {
			return fmt.Errorf("network: %s --version: %w", binary, err)
		}
		version, _, _ := strings.Cut(string(out), "\n")
		name += " (" + version + ")"
	}
	b.WriteString("\n")
	measure.Header(b, "", name, "Keelson", "×")
	return nil
}
