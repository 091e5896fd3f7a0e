package streamlimit

import (
	"cmp"
	"context"
	"fmt"
	"sync"
)

// Limits on the streams to one machine.
const (
	Total            = 1000
	AllUsers         = 950 // the rest is for the control plane's own requests
	PerGateway       = 900 // it dials for many clients, and leaves a few streams for logs and exec
	PerAdministrator = 750
	PerUnit          = 500
	PerUser          = 250
)

const remedy = "close some logs, exec sessions or other streams"

// Claim specifies whose shares a stream counts against. The zero value is for the control plane itself, and for streams that come from
// members of earlier releases. Members send it to each other as JSON.
type Claim struct {
	User  string `json:"user,omitempty"`  // as messages show it, like Unit
	Share int    `json:"share,omitempty"` // the user's limit
	Unit  string `json:"unit,omitempty"`
}

type claimKey struct{}

// WithClaim returns a context for dialing a machine.
func WithClaim(ctx context.Context, c Claim) context.Context {
	return context.WithValue(ctx, claimKey{}, c)
}

// ClaimOf returns a context's Claim, or the zero value.
func ClaimOf(ctx context.Context) Claim {
	c, _ := ctx.Value(claimKey{}).(Claim)
	return c
}

// Table counts open streams. The zero value is ready for concurrent use.
type Table struct {
	Capacity int   // of streams to all machines together; 0 means no limit
	Scope    Scope // of Capacity

	mu       sync.Mutex
	machines map[string]map[string]*stream // by machine and ID; without empty maps
	open     int                           // the streams in machines
	byUser   map[string]int                // likewise; without zeros
}

type stream struct {
	Claim
	attempts int
}

// Take counts a stream until release is called, or returns a 429 that names the limit. Concurrent attempts to open one stream have the
// same id, and count once. release may be called more than once.
func (t *Table) Take(machine, id string, c Claim) (release func(), err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.machines[machine][id] == nil {
		if err := cmp.Or(check(t.machines[machine], c), t.checkCapacity(c)); err != nil {
			return nil, err
		}
		if t.machines == nil {
			t.machines, t.byUser = map[string]map[string]*stream{}, map[string]int{}
		}
		if t.machines[machine] == nil {
			t.machines[machine] = map[string]*stream{}
		}
		t.machines[machine][id] = &stream{Claim: c}
		t.count(c.User, 1)
	}
	t.machines[machine][id].attempts++
	return sync.OnceFunc(func() { t.release(machine, id) }), nil
}

func (t *Table) release(machine, id string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	open := t.machines[machine]
	open[id].attempts--
	if open[id].attempts == 0 {
		t.count(open[id].User, -1)
		delete(open, id)
	}
	if len(open) == 0 {
		delete(t.machines, machine)
	}
}

func (t *Table) count(user string, change int) {
	t.open += change
	t.byUser[user] += change
	if t.byUser[user] == 0 {
		delete(t.byUser, user)
	}
}

func check(open map[string]*stream, c Claim) error {
	if c.User == "" {
		return within(Machine, len(open), Total, "all users and the control plane")
	}
	var ofUser, ofUnit int
	for _, s := range open {
		if s.User == c.User {
			ofUser++
		}
		if s.Unit == c.Unit {
			ofUnit++
		}
	}
	if err := within(User, ofUser, c.Share, c.User); err != nil {
		return err
	}
	if err := within(Unit, ofUnit, PerUnit, c.Unit); err != nil {
		return err
	}
	return within(Machine, len(open), AllUsers, "all users together")
}

func within(scope Scope, open, limit int, whose string) error {
	if open < limit {
		return nil
	}
	return scope.Exceeded(fmt.Sprintf("too many streams to one machine for %s: the limit is %d; %s", whose, limit, remedy))
}

// checkCapacity divides the Capacity in the proportions of one machine's streams, except that any user may have half. The caller holds mu.
func (t *Table) checkCapacity(c Claim) error {
	open, limit, whose := t.open, t.Capacity, "all users and the control plane"
	switch share := t.Capacity * max(c.Share, Total/2) / Total; {
	case c.User == "":
	case t.byUser[c.User] >= share:
		open, limit, whose = t.byUser[c.User], share, c.User
	default:
		limit, whose = t.Capacity*AllUsers/Total, "all users together"
	}
	if t.Capacity == 0 || open < limit {
		return nil
	}
	return t.Scope.Exceeded(fmt.Sprintf("too many streams for %s: the %s allows %d; raise its limit, or %s", whose, t.Scope, limit, remedy))
}
