package unitstate

import (
	"reflect"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/equality"

	"github.com/keelson-dev/keelson/agent"
)

// Writer is a set of those who write a unit's status.
type Writer uint8

// The writers.
const (
	ControlPlane Writer = 1 << iota // by an Event, or in Complete
	Agent                           // the one that the unit is bound to
	Application                     // the running unit, through its agent
	Client                          // any other user, and only to evict the unit

	anyone = ControlPlane | Agent | Application | Client
)

// rule says how a field is written. The control plane may write every field. The flags apply only to ExtendedStatus.
type rule struct {
	by Writer

	untilUnbound, untilEnded bool // Complete clears it then

	// A write in which it is zero keeps the stored value. Every field that release 2ca0ad0b lacks needs this, since its agents and
	// clients drop it. So no event can clear it: give it another value, or one of the flags above.
	kept bool
}

// rules has each field of agent.UnitStatus and agent.ExtendedStatus.
var rules = map[string]rule{
	"Phase":             {by: Agent | Client},
	"Reason":            {by: Agent | Client},
	"Message":           {by: Agent | Client},
	"Ready":             {by: Agent | Application},
	"ExitCode":          {by: Agent},
	"Starts":            {by: Agent},
	"StartedGeneration": {by: Agent},
	"StartedAt":         {by: Agent},
	"Session":           {by: Agent},
	"Agent":             {by: ControlPlane},
	"Fence":             {by: ControlPlane},
	"AgentLost":         {by: ControlPlane},
	"QueuedAt":          {by: ControlPlane},
	"EndedAt":           {by: ControlPlane},
	"AvailableAt":       {by: ControlPlane},
	"Policy":            {by: ControlPlane},

	"FollowedGeneration": {by: Agent, kept: true},

	"LastStop":    {by: Agent},
	"Process":     {by: Agent},
	"Usage":       {by: Agent},
	"NoOutput":    {by: Agent},
	"Proven":      {by: Agent, kept: true},
	"Prepared":    {by: Agent, untilUnbound: true, untilEnded: true},
	"Addresses":   {by: Agent, untilUnbound: true, untilEnded: true},
	"Timeout":     {by: ControlPlane, untilUnbound: true, untilEnded: true},
	"SleepAfter":  {by: ControlPlane, untilUnbound: true, untilEnded: true},
	"Ports":       {by: ControlPlane, untilUnbound: true, untilEnded: true},
	"Predecessor": {by: ControlPlane, untilUnbound: true, untilEnded: true},
	"Devices":     {by: ControlPlane, untilUnbound: true},
	"RetryAt":     {by: ControlPlane, untilEnded: true},
	"Retries":     {by: ControlPlane},
	"Group":       {by: ControlPlane},
	"GangStarts":  {by: ControlPlane},
	"GangFence":   {by: ControlPlane},
	"Data":        {by: ControlPlane},
	"Asleep":      {by: ControlPlane},
	"Sleeps":      {by: ControlPlane},
	"Tokens":      {by: ControlPlane, untilUnbound: true, untilEnded: true, kept: true},
	"DrainPeriod": {by: ControlPlane, untilUnbound: true, untilEnded: true, kept: true},
	"Cause":       {by: ControlPlane, kept: true},

	"EarlierFailure":   {by: ControlPlane, kept: true},
	"ArchivedAttempts": {by: ControlPlane, kept: true},
	"Required":         {by: ControlPlane, untilEnded: true, kept: true},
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
		return x.IsZero() && y.IsZero() || reflect.DeepEqual(x.Interface(), y.Interface()) ||
			equality.Semantic.DeepEqual(x.Interface(), y.Interface())
	}
}

// Fields is a set of the fields of a status.
type Fields uint64

// Beyond returns the path of a field in the set that a writer may not change, or "".
func (set Fields) Beyond(by Writer) string {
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
	if Is(&was, Waiting) && Is(now, Waiting) { // either phase may be empty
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
	setPorts(&was, Extended(now).Ports) // which takes the addresses of removed ports along
	_, others = differences(&was, now)
	return reserved | others
}

// differences returns the fields that differ: those that only the control plane writes, and the others.
func differences(was, now *agent.UnitStatus) (reserved, others Fields) {
	for i, f := range statusFields {
		switch {
		case f.extended && now.Keelson == nil && (f.by != ControlPlane || f.kept):
		// A conversion that was written before Keelson existed drops it. That is harmless unless it has terms that still apply.
		case f.equal(was, now):
		case f.by == ControlPlane:
			reserved |= 1 << i
		default:
			others |= 1 << i
		}
	}
	return reserved, others
}

// replay returns what Complete makes of a write whose sender has left the control plane's fields alone.
func replay(was, now *agent.UnitStatus, w Write) *agent.UnitStatus {
	want := *now
	want.Keelson = new(Extended(now))
	for _, f := range statusFields {
		if f.by == ControlPlane {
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
