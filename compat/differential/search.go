package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/keelson-dev/keelson/compat/oracle"
)

// pair is the two servers under comparison.
type pair struct {
	etcd, reference *oracle.Process
	keelson         server
	subject         oracle.Server // reaches keelson
	release         string        // of the reference, such as 1.37
	runs            atomic.Uint32
}

// server is an [oracle.Process] or a fakeServer.
type server interface {
	Exited() bool
	Log() string
	Close() (cpu time.Duration)
}

func startPair(ctx context.Context, o options, parent string) (*pair, error) {
	help, err := exec.CommandContext(ctx, o.reference, "--help").Output()
	if err != nil {
		return nil, fmt.Errorf("%s --help: %w", o.reference, err)
	}
	dir, err := os.MkdirTemp(parent, "etcd")
	if err != nil {
		return nil, err
	}
	p := &pair{}
	if p.etcd, err = oracle.StartEtcd(ctx, o.etcd, dir); err != nil {
		return nil, err
	}
	if p.reference, err = startAPIServer(ctx, o.reference, parent, p.etcd.Base, gateFlags(string(help))...); err != nil {
		p.etcd.Close()
		return nil, err
	}
	if p.release, err = releaseOf(ctx, p.reference.Server); err == nil {
		err = p.startKeelson(ctx, o, parent)
	}
	if err != nil {
		p.reference.Close()
		p.etcd.Close()
		return nil, err
	}
	return p, nil
}

func (p *pair) startKeelson(ctx context.Context, o options, parent string) error {
	if o.fake {
		s, err := startFake(ctx)
		if err == nil {
			p.keelson, p.subject = s, s.Server
		}
		return err
	}
	process, err := startAPIServer(ctx, o.keelson, parent, p.etcd.Base)
	if err == nil {
		p.keelson, p.subject = process, process.Server
	}
	return err
}

// stepFinding is a difference and the index of the step that showed it.
type stepFinding struct {
	oracle.Finding
	step int
}

// compare runs a sequence on both servers. It returns the reference's answers and the differences up to the first
// step after which the servers' objects differ.
func (p *pair) compare(ctx context.Context, s oracle.Sequence) ([]oracle.Answer, []stepFinding, error) {
	id := p.runs.Add(1)
	var want, got []oracle.Answer
	var both errgroup.Group
	both.Go(func() (err error) { want, err = s.Run(ctx, p.reference.Server, id); return err })
	both.Go(func() (err error) { got, err = s.Run(ctx, p.subject, id); return err })
	if err := both.Wait(); err != nil {
		return nil, nil, err
	}
	for name, process := range map[string]server{"etcd": p.etcd, "kube-apiserver": p.reference, "Keelson": p.keelson} {
		if process.Exited() {
			return nil, nil, fmt.Errorf("%s exited:\n%s", name, process.Log())
		}
	}
	var out []stepFinding
	for i := range s {
		found, diverged := oracle.Diff(s[:i+1], want[i], got[i])
		for _, f := range found {
			if f.Reason == "" {
				f.Reason = laterChange(p.release, symptomOf(s[i], f.Signature))
			}
			if _, isFake := p.keelson.(*fakeServer); isFake && f.Reason == "" {
				f.Reason = fakeLimit(symptomOf(s[i], f.Signature))
			}
			out = append(out, stepFinding{f, i})
		}
		if diverged {
			break
		}
	}
	return want, out, nil
}

// search runs the seeds that the options name and prints a report. It returns the number of unlisted differences.
func search(ctx context.Context, o options, dir string) (int, error) {
	wanted, err := regexp.Compile(o.family)
	if err != nil {
		return 0, fmt.Errorf("-family: %w", err)
	}
	var sequences source
	if o.cases != "" {
		cases, err := oracle.ReadCases(o.cases)
		if err != nil {
			return 0, fmt.Errorf("-cases: %w", err)
		}
		o.seed, o.n = 1, uint64(len(cases))
		sequences = func(line uint64) (string, oracle.Sequence) {
			return cmp.Or(cases[line-1].Family, "builtin"), cases[line-1].Steps
		}
	}
	rep, err := newReport(o)
	if err != nil {
		return 0, err
	}
	expired := func() bool { return o.duration > 0 && time.Since(rep.start) > o.duration }
	for first, end := o.seed, o.seed+o.n; first < end && err == nil && !expired(); first += o.restart {
		var p *pair
		if p, err = startPair(ctx, o, dir); err != nil {
			break
		}
		if sequences == nil {
			sequences, err = loadFamilies(ctx, o, p, wanted)
		}
		group, running := errgroup.WithContext(ctx)
		group.SetLimit(o.workers)
		stopped := func() bool { return err != nil || running.Err() != nil || expired() }
		for seed := first; seed < min(end, first+o.restart) && !stopped(); seed++ {
			group.Go(func() error {
				if err := try(running, o, p, rep, sequences, seed); err != nil {
					return fmt.Errorf("seed %d: %w", seed, err)
				}
				return nil
			})
		}
		err = errors.Join(err, group.Wait())
		rep.keelsonCPU += p.keelson.Close()
		rep.referenceCPU += p.reference.Close()
		rep.etcdCPU += p.etcd.Close()
	}
	return rep.finish(o), cmp.Or(err, ctx.Err())
}

// source returns the sequence of a seed and the name of its family.
type source func(seed uint64) (string, oracle.Sequence)

func loadFamilies(ctx context.Context, o options, p *pair, wanted *regexp.Regexp) (source, error) {
	c, err := loadCatalog(ctx, p.reference.Server, o)
	if err != nil {
		return nil, err
	}
	all := slices.DeleteFunc(families(c), func(f family) bool { return !wanted.MatchString(f.name) })
	if len(all) == 0 {
		return nil, fmt.Errorf("-family: no family matches %q", wanted)
	}
	return func(seed uint64) (string, oracle.Sequence) { return generate(all, seed) }, nil
}

// try compares one seed's sequence and runs it again for each unlisted difference. It shrinks the first one with each symptom.
func try(ctx context.Context, o options, p *pair, rep *report, sequences source, seed uint64) error {
	name, s := sequences(seed)
	want, found, err := p.compare(ctx, s)
	if err != nil {
		return err
	}
	for _, f := range rep.add(name, s, want, found) {
		k, err := reproduce(ctx, p, s, f.Signature)
		if err != nil {
			return err
		}
		if k == nil {
			rep.addUnstable(seed, s[f.step], f)
			continue
		}
		if !rep.addRecurring(seed, k.best, k.detail) {
			continue
		}
		if err := k.shrink(ctx, o.shrink); err != nil {
			return err
		}
		k.best.Family = name
		if err := rep.addCase(o, seed, k.best, k.detail); err != nil {
			return err
		}
	}
	return nil
}
