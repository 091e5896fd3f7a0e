//go:build !nogateway

package main

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/bench/internal/claimsite"
	"github.com/keelson-dev/keelson/bench/internal/gatewaysite"
	"github.com/keelson-dev/keelson/bench/internal/measure"
)

const (
	siteTimeout  = 20 * time.Minute
	claimCallers = 64

	// claimAftermath is how long the agents and the set get to follow a burst of claims. The CPU time includes it, and the rate does not.
	claimAftermath = 2 * time.Second

	// maxPaced limits the wake-ups at 50 a second to ten seconds.
	maxPaced = 500

	requestTurn = 2500

	// A gateway watches all of fewSets. Each series of the row sets has one in sparseShare of the requests.
	fewSets     = 200
	sparseShare = 10
)

func (p *plan) measureClaims(ctx context.Context, s *subject) (err error) {
	ctx, cancel := context.WithTimeout(ctx, siteTimeout)
	defer cancel()
	site, err := claimsite.Start(ctx, claimsite.Config{Units: p.units, Agents: max(1, p.units/10), Dir: s.dir})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, site.Close()) }()
	var burst measure.Sample
	err = s.inProcess("claim", site.Client(), p.units, func() (err error) {
		burst, err = site.Claim(ctx, claimCallers, p.units)
		time.Sleep(claimAftermath)
		return err
	})
	s.note("claims a second, in a burst", burst.Rate())
	return err
}

func (p *plan) measureWakeUps(ctx context.Context, s *subject) (err error) {
	ctx, cancel := context.WithTimeout(ctx, siteTimeout)
	defer cancel()
	site, err := gatewaysite.Start(ctx, s.dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, site.Close()) }()
	if err := site.AddSleepers(ctx, p.units); err != nil {
		return err
	}
	s.turns.pass()
	paced, err := site.WakePaced(ctx, min(p.units, maxPaced))
	if err := errors.Join(err, site.AwaitSleep(ctx)); err != nil {
		return err
	}
	var burst measure.Sample
	err = s.inProcess("wake-up and sleep", site.Client(), p.units, func() (err error) {
		burst, err = site.WakeBurst(ctx, p.units)
		return errors.Join(err, site.AwaitSleep(ctx))
	})
	s.note("wake-ups a second, in a burst", burst.Rate())
	s.note("wake-up at 50 a second: median, ms", measure.Median(paced).Seconds()*1000)
	s.note("wake-up at 50 a second: 95th percentile, ms", paced[len(paced)*95/100].Seconds()*1000)
	return err
}

func (p *plan) measureTunnel(ctx context.Context, s *subject) (err error) {
	ctx, cancel := context.WithTimeout(ctx, siteTimeout)
	defer cancel()
	site, err := gatewaysite.Start(ctx, s.dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, site.Close()) }()
	requests, err := site.AddServers(ctx)
	if err != nil {
		return err
	}
	if err := p.measureRequests(ctx, s, "request through a tunnel", requests.ToUnit); err != nil {
		return err
	}
	return p.measureRequests(ctx, s, "request to a set", requests.ToSet)
}

func (p *plan) measureRequests(ctx context.Context, s *subject, name string, request func(context.Context) error) error {
	send := func(n int) error {
		_, err := measure.Each(ctx, gatewaysite.RequestCallers, n, func(ctx context.Context, _, _ int) error { return request(ctx) })
		return err
	}
	if err := send(min(p.requests, requestTurn)); err != nil { // to open the connections
		return err
	}
	return s.inProcess(name, nil, p.requests, func() error {
		for sent := 0; sent < p.requests; sent += requestTurn {
			if err := send(min(requestTurn, p.requests-sent)); err != nil {
				return err
			}
			s.turns.pass()
		}
		return nil
	})
}

func (p *plan) measureSets(ctx context.Context, s *subject) (err error) {
	ctx, cancel := context.WithTimeout(ctx, siteTimeout)
	defer cancel()
	site, err := gatewaysite.Start(ctx, s.dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, site.Close()) }()

	// The first requests of a series open as many watches as the gateway allows itself.
	requests := max(1, p.requests/sparseShare)
	opening := min(requests, 2*fewSets)
	have := 0
	for i, sets := range []int{min(fewSets, p.sets), p.sets} {
		if err := site.GrowSets(ctx, have, sets); err != nil {
			return err
		}
		have = sets
		s.turns.pass()
		if err := site.RequestSparsely(ctx, sets, 0, opening); err != nil {
			return err
		}
		name := [...]string{"sparse request with few sets", "sparse request with many sets"}[i]
		if err := s.inProcess(name, nil, requests, func() error { return site.RequestSparsely(ctx, sets, opening, requests) }); err != nil {
			return err
		}
	}
	return nil
}

// inProcess gives work a turn, and notes what each of its n operations has cost this process. If c is not nil, that includes the writes.
func (s *subject) inProcess(name string, c client.Client, n int, work func() error) error {
	s.turns.pass()
	before, countersErr := readCounters(c, true)
	start, err := measure.Of(os.Getpid())
	if err := errors.Join(countersErr, err); err != nil {
		return err
	}
	var own measure.Profiles
	if s.profile != "" {
		if err := own.Profile(s.profilePath(name)+".cpu", nil); err != nil {
			return err
		}
	}
	workErr := work()
	end, err := measure.Of(os.Getpid())
	after, countersErr := readCounters(c, false)
	if s.profile != "" {
		err = errors.Join(err, own.Profile("", nil), own.Heap(s.profilePath(name)+".heap", nil))
	}
	s.note(name+": CPU time of all parts, µs", microseconds(end.CPU-start.CPU, n))
	s.note(name+": allocations", float64(after.Allocations-before.Allocations)/float64(n))
	if c != nil {
		s.note(name+": writes", float64(after.Revision-before.Revision)/float64(n))
	}
	s.turns.pass() // so that the other build does not work while this one stops
	return errors.Join(workErr, err, countersErr)
}
