package unitstatus

import (
	"reflect"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/equality"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/unit/unitneeds"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// rule specifies how a field is written. The control plane may write every field. The flags apply only to ExtendedStatus.
type rule struct {
	by unitstate.Writer

	untilUnbound, untilEnded bool // Complete clears it then

	// A write in which it is zero keeps the stored value. Every field that release 2ca0ad0b lacks needs this, since its agents and
	// clients drop it. So no event can clear it: give it another value, or one of the flags above. A need's copy can.
	kept bool
}

// rules has each field of agent.UnitStatus and agent.ExtendedStatus.
var rules = map[string]rule{
	"Phase":             {by: unitstate.Agent | unitstate.Client},
	"Reason":            {by: unitstate.Agent | unitstate.Client},
	"Message":           {by: unitstate.Agent | unitstate.Client},
	"Ready":             {by: unitstate.Agent | unitstate.Application},
	"ExitCode":          {by: unitstate.Agent},
	"Starts":            {by: unitstate.Agent},
	"StartedGeneration": {by: unitstate.Agent},
	"StartedAt":         {by: unitstate.Agent},
	"Session":           {by: unitstate.Agent},
	"Agent":             {by: unitstate.ControlPlane},
	"Fence":             {by: unitstate.ControlPlane},
	"AgentLost":         {by: unitstate.ControlPlane},
	"QueuedAt":          {by: unitstate.ControlPlane},
	"EndedAt":           {by: unitstate.ControlPlane},
	"AvailableAt":       {by: unitstate.ControlPlane},
	"Policy":            {by: unitstate.ControlPlane},

	"FollowedGeneration": {by: unitstate.Agent, kept: true},

	"LastStop":    {by: unitstate.Agent},
	"Process":     {by: unitstate.Agent},
	"Usage":       {by: unitstate.Agent},
	"NoOutput":    {by: unitstate.Agent},
	"Proven":      {by: unitstate.Agent, kept: true},
	"Prepared":    {by: unitstate.Agent, untilUnbound: true, untilEnded: true},
	"Addresses":   {by: unitstate.Agent, untilUnbound: true, untilEnded: true},
	"Timeout":     {by: unitstate.ControlPlane, untilUnbound: true, untilEnded: true},
	"SleepAfter":  {by: unitstate.ControlPlane, untilUnbound: true, untilEnded: true},
	"Ports":       {by: unitstate.ControlPlane, untilUnbound: true, untilEnded: true},
	"Predecessor": {by: unitstate.ControlPlane, untilUnbound: true, untilEnded: true},
	"Devices":     {by: unitstate.ControlPlane, untilUnbound: true},
	"RetryAt":     {by: unitstate.ControlPlane, untilEnded: true},
	"Retries":     {by: unitstate.ControlPlane},
	"Group":       {by: unitstate.ControlPlane},
	"GangStarts":  {by: unitstate.ControlPlane},
	"GangFence":   {by: unitstate.ControlPlane},
	"Data":        {by: unitstate.ControlPlane},
	"Asleep":      {by: unitstate.ControlPlane},
	"Sleeps":      {by: unitstate.ControlPlane},
	"Tokens":      {by: unitstate.ControlPlane, untilUnbound: true, untilEnded: true, kept: true},
	"DrainPeriod": {by: unitstate.ControlPlane, untilUnbound: true, untilEnded: true, kept: true},
	"Cause":       {by: unitstate.ControlPlane, kept: true},

	"EarlierFailure":   {by: unitstate.ControlPlane, kept: true},
	"ArchivedAttempts": {by: unitstate.ControlPlane, kept: true},
	"Required":         {by: unitstate.ControlPlane, untilEnded: true, kept: true},
}

// statusField is a field with its rule.
type statusField struct {
	rule
	path     string
	index    int
	extended bool
}

var statusFields = slices.Concat(fieldsOf[agent.UnitStatus]("status.", false), fieldsOf[agent.ExtendedStatus]("status.keelson.", true))

func fieldsOf[T any](prefix string, extended bool) (all []statusField) {
	for i, f := range reflect.VisibleFields(reflect.TypeFor[T]()) {
		if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); name != "keelson" {
			all = append(all, statusField{rules[f.Name], prefix + name, i, extended})
		}
	}
	return all
}

// in returns the field of a status. It cannot be set if it is below a Keelson that is nil.
func (f *statusField) in(s *agent.UnitStatus) reflect.Value {
	switch {
	case !f.extended:
		return reflect.ValueOf(s).Elem().Field(f.index)
	case s.Keelson == nil:
		return reflect.Zero(reflect.TypeFor[agent.ExtendedStatus]()).Field(f.index)
	}
	return reflect.ValueOf(s.Keelson).Elem().Field(f.index)
}

func (f *statusField) equal(a, b *agent.UnitStatus) bool {
	x, y := f.in(a), f.in(b)
	switch x.Kind() {
	case reflect.Bool, reflect.String, reflect.Int32, reflect.Int64:
		return x.Equal(y)
	default: // the last comparison would grow the stack of each report
		return (x.IsZero() && y.IsZero()) || reflect.DeepEqual(x.Interface(), y.Interface()) ||
			equality.Semantic.DeepEqual(x.Interface(), y.Interface())
	}
}

// Fields is a set of the fields of a status.
type Fields uint64

// Beyond returns the path of a field in the set that a writer may not change, or "".
func (set Fields) Beyond(by unitstate.Writer) string {
	for i, f := range statusFields {
		if set&(1<<i) != 0 && f.by&by == 0 {
			return f.path
		}
	}
	return ""
}

// Changes returns the fields that the sender of a write has changed. now has passed through Complete, whose changes of the control
// plane's fields do not count.
func Changes(stored, now *agent.UnitStatus, w Write) Fields {
	was := *stored
	was.AvailableAt = now.AvailableAt // Complete has replaced what was sent
	if now.Ended() && was.EndedAt == nil {
		was.EndedAt = now.EndedAt
	}
	if Is(&was, unitstate.Waiting) && Is(now, unitstate.Waiting) { // either phase may be empty
		was.Phase = now.Phase
	}
	if now.Keelson == nil && was.Ended() {
		was.Keelson = nil
	}
	reserved, others := differences(&was, now)
	if reserved == 0 {
		return others
	}
	reserved, _ = differences(replay(&was, now, w), now)
	if e := Extended(&was); was.Phase == agent.Bound && unitneeds.ReplacePorts(&e, Extended(now).Ports) {
		was.Keelson = &e // without the addresses of removed ports
	}
	_, others = differences(&was, now)
	return reserved | others
}

// differences returns the fields that differ: those that only the control plane writes, and the others.
func differences(was, now *agent.UnitStatus) (reserved, others Fields) {
	for i, f := range statusFields {
		switch {
		case f.extended && now.Keelson == nil && f.mayBeDropped():
		// A conversion that was written before Keelson existed drops it. That is harmless unless it has terms that still apply.
		case f.equal(was, now):
		case f.by == unitstate.ControlPlane:
			reserved |= 1 << i
		default:
			others |= 1 << i
		}
	}
	return reserved, others
}

func (f statusField) mayBeDropped() bool {
	return f.by != unitstate.ControlPlane || f.kept
}

// replay returns the result of Complete for a write whose sender has left the control plane's fields alone.
func replay(was, now *agent.UnitStatus, w Write) *agent.UnitStatus {
	want := *now
	want.Keelson = new(Extended(now))
	for _, f := range statusFields {
		if f.by == unitstate.ControlPlane {
			f.in(&want).Set(f.in(was))
		}
	}
	retries := now.Phase == agent.Stopped && AwaitsRetry(now) && !AwaitsRetry(was)
	if retries {
		want.Phase = agent.Failed
	}
	w.Time = w.Time.Add(time.Minute) // the clock may have been set back since
	Complete(was, &want, w)
	want.AvailableAt, want.EndedAt = was.AvailableAt, was.EndedAt
	if retries && AwaitsRetry(&want) && now.Keelson.RetryAt.Before(want.Keelson.RetryAt) {
		want.Keelson.RetryAt = now.Keelson.RetryAt
	}
	return &want
}
