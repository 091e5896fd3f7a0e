package agent

import (
	"context"
	"errors"
	"fmt"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/undecodable"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// A version of a unit that the runner's Go type cannot hold reaches its worker as a placeholder, with only its metadata and its UnitStatus.
// That suffices to keep its binding, to stop it and to report on it. A placeholder is never prepared, so it neither starts nor restarts a
// unit, and it is not saved.

// errUndecodable is the prefix of each message about such a unit.
var errUndecodable = errors.New("the agent cannot decode the unit")

// allowPlaceholders returns a context whose requests return placeholders for units that cannot be decoded.
func (k unitKind) allowPlaceholders(ctx context.Context) context.Context {
	return undecodable.AllowWithStatus(ctx, k.kind, k.status)
}

// decodeError describes a placeholder for the unit's status.
func (k unitKind) decodeError(placeholder kind.Instance) error {
	const advice = "correct it or upgrade the agent, and create it again if it has ended"
	return fmt.Errorf("%w (%s): %w", errUndecodable, advice, undecodable.Reason(k.kind, placeholder).Err)
}

// mutatePlaceholder changes the UnitStatus of a unit that cannot be decoded. The rest of its status stays as it is stored.
func (b *binding) mutatePlaceholder(ctx context.Context, change func(kind.Instance) error) (kind.Instance, error) {
	return unitsOf(b).MutateStatus(b.allowPlaceholders(ctx), b.key.Namespace, b.key.Name, func(unit kind.Instance) error {
		if !undecodable.Is(unit) { // change could start it, and the response may be a placeholder again
			return apierrors.NewConflict(b.kind.GroupResource(), b.key.Name, errors.New("it has changed meanwhile: try again"))
		}
		return change(unit)
	})
}

// decodeReporter shows in the status of a running unit that its latest version cannot be decoded, for as long as that lasts.
type decodeReporter struct{ *binding }

func (r decodeReporter) watch(a *attempt) {
	if await(a.ctx, a.reported) {
		r.reportUntil(a.ctx, func(kind.Instance) bool { return false })
	}
}

// reportUntil reports until a version of the unit matches, or ctx is canceled. It compares with the status, which other reports can
// replace.
func (r decodeReporter) reportUntil(ctx context.Context, done func(kind.Instance) bool) {
	var reported string // the status may have a shortened copy
	for ctx.Err() == nil {
		unit, changed := r.watchUnit()
		if done(unit) {
			return
		}
		message := r.message(unit)
		if message != reported && message != "" {
			r.warn(unitstate.ReasonPrepareFailed, message)
		}
		if message != reported || showsDecodeError(r.status(unit)) != (message != "") {
			_, _ = r.write(ctx, always, r.apply) // fails only if the run or the binding is over
		}
		reported = message
		await(ctx, changed)
	}
}

// message returns "" for a unit that was decoded.
func (r decodeReporter) message(unit kind.Instance) string {
	if !undecodable.Is(unit) {
		return ""
	}
	return shorten(fmt.Sprintf("%v; it keeps running with its previous spec", r.decodeError(unit)))
}

func (r decodeReporter) apply(unit kind.Instance, s *UnitStatus) error {
	switch {
	case !s.is(unitstate.Started &^ unitstate.Draining): // the reason for its stop matters more
	case undecodable.Is(unit):
		s.Reason, s.Message = unitstate.ReasonPrepareFailed, r.message(unit)
	case showsDecodeError(s):
		s.Reason, s.Message = "", ""
	}
	return nil
}

func showsDecodeError(s *UnitStatus) bool {
	return s.Reason == unitstate.ReasonPrepareFailed && strings.HasPrefix(s.Message, errUndecodable.Error())
}

// awaitDecoded delays the adoption of a run for which the agent can decode no version, and returns the version to adopt it with. The result
// is a placeholder only if the unit must stop. An Exclusive unit must stop immediately, since nothing would stop it when its session
// expires.
func (r decodeReporter) awaitDecoded() kind.Instance {
	if unit := r.unit(); undecodable.Is(unit) && r.policy.OnLost == Exclusive {
		r.stop(interrupt(unitstate.ReasonInterrupted, shorten(r.decodeError(unit).Error())))
	}
	for {
		r.reportUntil(r.wanted, func(unit kind.Instance) bool { return !undecodable.Is(unit) })
		if unit := r.unit(); !undecodable.Is(unit) || r.wanted.Err() != nil {
			return unit
		}
	}
}
