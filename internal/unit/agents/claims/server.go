package claims

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/conn/membody"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/agents/lastingdata"
	"github.com/keelson-dev/keelson/internal/unit/unitset"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

const (
	// maxExamined limits how many agents one claim finds to be avoided before it takes a unit regardless.
	maxExamined = 64

	// setPollInterval is how often a claim that waits checks that its set can still get a unit.
	setPollInterval = time.Second
)

// Server serves the claims for the sets of one kind, on every member. It follows the units only from the first claim on.
//
// A claim is a patch of one unit by the caller. The unit's resourceVersion in it keeps two claims from getting one unit, and
// kind.Strategy.Claims keeps one claim from getting two. So nothing here needs to be current, or to survive a restart.
type Server struct {
	*fleet.Declared
	cfg     Config
	free    *freeUnits
	agents  *avoidedAgents
	wanted  chan struct{}
	started chan struct{}                       // closed when units is set
	units   *controller.Informer[kind.Instance] // of all sets
}

// Config holds the dependencies of a Server. All fields are required.
type Config struct {
	ClientFor       func(authn.User) client.Client
	UntilLate       func(ctx context.Context, agentName string) time.Duration
	PrecedesRestore func(ctx context.Context, unit kind.Instance) (bool, error)
}

// NewServer returns the server for a kind that has sets.
func NewServer(d *fleet.Declared, cfg Config) *Server {
	return &Server{
		Declared: d, cfg: cfg, free: newFreeUnits(), agents: &avoidedAgents{Pool: d.Pool, untilLate: cfg.UntilLate},
		wanted: make(chan struct{}, 1), started: make(chan struct{}),
	}
}

// Run follows the units until ctx is canceled.
func (s *Server) Run(ctx context.Context, log *zap.Logger) {
	select {
	case <-ctx.Done():
		return
	case <-s.wanted:
	}
	cfg := controller.InformerConfig{LabelSelector: agent.SetLabel, Logger: log}
	s.units = controller.NewInformer(s.Client, kind.Untyped(s.Units), cfg)
	s.units.OnChange(s.unitChanged)
	close(s.started)
	_ = s.units.Run(ctx) // fails only if it runs twice
}

func (s *Server) unitChanged(old, unit kind.Instance) {
	if unit == nil {
		s.free.remove(old.GetUID())
		s.free.moveClaim(old.GetName(), s.heldClaim(old), "")
		return
	}
	if p, free := s.positionOf(unit); free {
		s.free.put(unit, p)
	} else {
		s.free.remove(unit.GetUID())
	}
	if was, now := s.heldClaim(old), s.heldClaim(unit); was != now {
		s.free.moveClaim(unit.GetName(), was, now)
	}
}

func (s *Server) positionOf(unit kind.Instance) (_ position, free bool) {
	status := s.Status(unit)
	asleep := status.Asleep()
	usable := asleep || (status.Available() && !unitstatus.AwaitsRestart(unit, status))
	claimable := usable && Label(unit) == "" && unit.GetDeletionTimestamp() == nil
	if !claimable || !s.ReplacedBySet(unit) {
		return position{}, false
	}
	needs, err := s.Needs(unit)
	c := class{revision: unit.GetLabels()[agentapi.RevisionLabel], asleep: asleep, unproven: unitstatus.Unproven(unit, status)}
	p := position{set: controller.OwnerOf(unit).UID, class: c, agent: status.Agent}
	if data := status.Data(); asleep && data != nil { // a claim pins it there
		p.agent = data.Agent
	}
	return p, err == nil && !needs.Busy && !needs.Canceled && !needs.Suspended && !lastingdata.InOrderedSet(unit, status)
}

// catchUp waits until free has every write that this member has seen.
func (s *Server) catchUp(ctx context.Context) error {
	rungroup.Notify(s.wanted)
	select {
	case <-s.started:
	case <-ctx.Done():
		return ctx.Err()
	}
	if err := s.units.Wait(ctx); err != nil {
		return err
	}
	return s.units.WaitTold(ctx, s.units.Revision())
}

// pendingClaim is a claim that is being served.
type pendingClaim struct {
	*Server
	*claimRequest
	waiter
	owner    kind.Instance // the set
	user     string
	caller   client.Typed[kind.Instance]
	deadline time.Time
}

// Serve serves agentapi.ClaimSubresource.
func (s *Server) Serve(ctx context.Context, call kind.Call) (io.ReadCloser, error) {
	request, err := parseClaim(&call, s.Units)
	if err != nil {
		return nil, apierrors.NewBadRequest("invalid claim: " + err.Error())
	}
	set := call.Object
	user := fleet.UserOf(call.User.Username, call.User.UID, call.User.Groups, call.User.Extra)
	c := &pendingClaim{
		Server: s, claimRequest: request, owner: set, user: user.Name, deadline: time.Now().Add(request.wait),
		caller: client.For(s.cfg.ClientFor(user), kind.Untyped(s.Units)),
		waiter: waiter{set: set.GetUID(), claim: s.claimName(set.GetNamespace(), request.label), revision: unitset.CurrentRevision(set)},
	}
	unit, err := c.carryOut(ctx)
	if err != nil {
		return nil, err
	}
	data, err := s.Units.EncodeJSON(unit)
	return membody.New(data), err
}

// carryOut returns the unit that the claim holds, after taking one if there is none.
func (c *pendingClaim) carryOut(ctx context.Context) (unit kind.Instance, err error) {
	for unit == nil && err == nil {
		if err := c.catchUp(ctx); err != nil {
			return nil, err
		}
		if name := c.free.holder(c.claim); name != "" {
			unit, err = c.confirm(ctx, name)
			continue
		}
		var reserved *freeUnit
		if reserved, err = c.reserve(ctx); reserved != nil {
			unit, err = c.write(ctx, reserved)
		}
	}
	return unit, err
}

// confirm returns the unit of a repeated claim, or nil if the unit no longer holds it. An empty patch lets admission and the
// application's authorizers see the caller again.
func (c *pendingClaim) confirm(ctx context.Context, name string) (kind.Instance, error) {
	unit, err := c.patch(ctx, name, []byte("{}"))
	if err == nil && c.heldClaim(unit) == c.claim {
		return unit, nil
	}
	if c.catchUp(ctx) == nil && c.free.holder(c.claim) != name {
		return nil, nil
	}
	return nil, cmp.Or(err, ctx.Err())
}

func (c *pendingClaim) patch(ctx context.Context, name string, patch []byte) (kind.Instance, error) {
	target := agentapi.ClaimTarget{
		User: c.user, Group: c.Units.Group, Resource: c.Units.Plural, Namespace: c.owner.GetNamespace(), Name: name,
	}
	return c.caller.Patch(agentapi.WithClaim(ctx, c.label, target), target.Namespace, name, types.MergePatchType, patch)
}

// reserve returns a unit, or nil if a concurrent retry of the claim has got one.
func (c *pendingClaim) reserve(ctx context.Context) (*freeUnit, error) {
	if c.owner.GetDeletionTimestamp() != nil {
		return nil, c.checkSet()
	}
	u := c.free.take(&c.waiter, nil, c.agents.avoided)
	for examined := 0; u != nil && examined < maxExamined && c.agents.discover(ctx, u.agent); examined++ {
		u = c.free.take(&c.waiter, u, c.agents.avoided)
	}
	if u != nil || c.free.holder(c.claim) != "" {
		return u, nil
	}
	if err := c.checkSet(); err != nil {
		return nil, err
	}
	if !time.Now().Before(c.deadline) {
		return nil, c.timedOut()
	}
	if !c.free.enqueue(&c.waiter, c.agents.avoided) {
		problem := fmt.Sprintf("too many claims wait already; the limits are %d for a set and %d in all", maxWaitersPerSet, maxWaiters)
		return nil, c.noFreeUnit(apierrors.NewTooManyRequests(problem, 1))
	}
	return c.await(ctx)
}

// await is the part of reserve in which the claim is queued.
func (c *pendingClaim) await(ctx context.Context) (_ *freeUnit, err error) {
	for err == nil {
		select {
		case u := <-c.woken:
			return u, nil
		case <-ctx.Done():
			err = ctx.Err()
		case <-time.After(min(setPollInterval, time.Until(c.deadline))):
			if err = c.refreshSet(ctx); err == nil && !time.Now().Before(c.deadline) {
				err = c.timedOut()
			}
		}
	}
	if u := c.free.leave(&c.waiter); u != nil {
		c.free.release(u)
	}
	return nil, err
}

func (c *pendingClaim) refreshSet(ctx context.Context) error {
	sets, name := c.Sets.Kind(), c.owner.GetName()
	set, err := client.For(c.Client, kind.Untyped(sets)).Get(ctx, c.owner.GetNamespace(), name, client.Cached())
	if err != nil {
		return err
	}
	if set.GetUID() != c.set {
		return apierrors.NewNotFound(sets.GroupResource(), name)
	}
	changed := set.GetGeneration() != c.owner.GetGeneration() || set.GetDeletionTimestamp() != nil
	if c.owner = set; !changed {
		return nil
	}
	return c.checkSet()
}

// checkSet returns an error if waiting for a unit is pointless.
func (c *pendingClaim) checkSet() error {
	if why := c.Sets.WhyNeverFree(c.owner); why != "" {
		return c.noFreeUnit(apierrors.NewBadRequest(why))
	}
	return nil
}

func (c *pendingClaim) timedOut() error {
	problem := unitset.DescribeStock(c.owner)
	if c.wait > 0 {
		problem = fmt.Sprintf("after %s, %s", c.wait, problem)
	}
	return c.noFreeUnit(apierrors.NewTooManyRequests(problem, 1))
}

// noFreeUnit adds the set's name to an error, and the cause by which clients recognize it.
func (c *pendingClaim) noFreeUnit(err *apierrors.StatusError) error {
	s := &err.ErrStatus
	if s.Details == nil {
		s.Details = &metav1.StatusDetails{}
	}
	s.Details.Causes = []metav1.StatusCause{{Type: agentapi.NoFreeUnit, Message: s.Message}}
	s.Message = fmt.Sprintf("cannot claim from %s %s: %s", c.Sets.Kind().Name, c.owner.GetName(), s.Message)
	return err
}

// write claims a reserved unit. It returns neither a unit nor an error if another write came first.
func (c *pendingClaim) write(ctx context.Context, u *freeUnit) (kind.Instance, error) {
	before := c.free.current(u)
	if before == nil {
		return nil, nil
	}
	if discarded, err := c.discardIfRestored(ctx, before); discarded || err != nil {
		defer c.free.release(u)
		return nil, cmp.Or(err, c.catchUp(ctx))
	}
	unit, err := c.patch(ctx, before.GetName(), c.patchFor(before))
	if err == nil {
		return unit, nil // its event ends the reservation
	}
	defer c.free.release(u)
	if c.catchUp(ctx) != nil {
		return nil, err
	}
	outdated := (apierrors.IsConflict(err) || apierrors.IsNotFound(err)) && c.free.current(u) != before
	if outdated || c.free.holder(c.claim) != "" {
		return nil, nil
	}
	return nil, err
}
