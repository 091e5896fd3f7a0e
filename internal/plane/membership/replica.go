package membership

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/certs/clustersecret"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/store"
)

// ReportPath is where replicas exchange their reports.
const ReportPath = "/keelson/v1/replica"

const (
	askTimeout = 10 * time.Second

	// addressSamples is how often a replica that is listed alone asks its own address. A random choice of two then goes unnoticed once in
	// 65,536 starts.
	addressSamples = 16

	// The pause between two surveys grows from the first of these to the second.
	minSurveyPause = 100 * time.Millisecond
	maxSurveyPause = 2 * time.Second

	// A replica logs a new reason for waiting after the first of these, and the same reason again after the second.
	newReasonInterval  = 2 * time.Second
	sameReasonInterval = time.Minute
)

// ReplicaConfig describes a control plane that starts from a secret. Only Address and Dial are optional.
type ReplicaConfig struct {
	Secrets clustersecret.Secrets
	Servers []string // the hosts and ports of all members
	Address string   // the one of Servers that is this replica's; empty means the one at which it reaches itself
	Dial    DialFunc
	Dir     string
	Logger  *zap.Logger

	// Join asks the members at some of Servers for a place.
	Join func(ctx context.Context, servers []string, req Request) (Response, error)
}

// Replica finds or founds the cluster of a control plane, and tells the other replicas about it. See the package comment.
type Replica struct {
	cfg ReplicaConfig

	mu       sync.Mutex
	self     report
	charter  *charter // nil unless this replica is a founder, and has it on its disk
	proposer string   // the instance at the first address that has last asked
	waiting  error
	logged   loggedReason
}

type loggedReason struct {
	text string
	time time.Time
}

// NewReplica takes the state in cfg.Dir, which is nil if there is none, and whether that directory has held a store.
func NewReplica(cfg ReplicaConfig, state *State, hasStore bool) *Replica {
	r := &Replica{cfg: cfg, self: report{Instance: rand.Text(), Servers: slices.Sorted(slices.Values(cfg.Servers)), HasData: hasStore}}
	if state != nil && state.CA != "" {
		r.publish(state)
	}
	return r
}

// publish reports a state that has been saved.
func (r *Replica) publish(state *State) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.self.Name, r.self.HasData = state.Name, r.self.HasData || state.CA != ""
	if len(state.Founders) > 0 {
		r.charter = &charter{CA: state.CA, Founders: state.Founders}
	}
}

// Serving tells the others that this member of a cluster admits members from now on.
func (r *Replica) Serving(cluster uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.self.Cluster = cluster
}

// ServeHTTP responds to the report of another replica with this one's. The caller has authenticated it.
func (r *Replica) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	var asker report
	if err := json.NewDecoder(http.MaxBytesReader(w, req.Body, maxMessage)).Decode(&asker); err != nil {
		http.Error(w, "want a report: "+err.Error(), http.StatusBadRequest)
		return
	}

	r.mu.Lock()
	response := r.self
	if asker.Address == r.self.Servers[0] {
		r.proposer = asker.Instance
	}
	if r.charter != nil && r.charter.names(asker.Name) && !asker.HasData {
		response.Charter = r.charter
	}
	r.mu.Unlock()
	_ = json.NewEncoder(w).Encode(response) // the other replica asks again
}

// Locate returns the one of Servers that is this replica's. If former is among them, it asks only once: a member must be able to restart
// while its own name does not resolve.
func (r *Replica) Locate(ctx context.Context, former string) (address string, err error) {
	if address = r.cfg.Address; address == "" {
		err = r.repeat(ctx, func() (wait, err error) {
			address, wait, err = r.findSelf(ctx)
			if wait != nil && slices.Contains(r.cfg.Servers, former) {
				address, wait = former, nil
			}
			return wait, err
		})
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.self.Address = address
	return address, err
}

func (r *Replica) findSelf(ctx context.Context) (address string, wait, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	self, _ := r.snapshot()
	var found sync.Once
	answers := r.survey(ctx, self, r.cfg.Servers, func(a answer) {
		if a.Instance == self.Instance {
			found.Do(func() { address = a.listed })
			cancel() // the others may be down
		}
	})
	if address != "" {
		return address, nil, nil
	}

	const advice = "list the address at which the others reach it, and set Address to that if it cannot reach itself there"
	for _, a := range answers {
		if a.err != nil {
			wait = errors.Join(wait, fmt.Errorf("%s: %w", a.listed, a.err))
		}
	}
	if wait == nil {
		return "", nil, fmt.Errorf("each of Servers is another control plane than this one: %s", advice)
	}
	return "", fmt.Errorf("this control plane has not found itself in Servers: %s\n%w", advice, wait), nil
}

// Settle waits until a replica that belongs to no cluster may open its store, and returns the state that it has saved. That is nil if the
// replica has a store already. state is that of an earlier attempt, or nil. Call Locate first.
func (r *Replica) Settle(ctx context.Context, state *State) (*State, error) {
	if self, _ := r.snapshot(); !self.HasData {
		if state == nil || state.Address != self.Address { // it may be a copy of another replica's
			state = &State{Name: NameAt(self.Address), Address: self.Address, Fixed: true, Joining: true}
		}
		if err := r.save(state); err != nil {
			return nil, err
		}
	}
	return state, r.repeat(ctx, func() (wait, err error) { return r.advance(ctx, state) })
}

// advance asks the others once, and takes the step that follows from their answers.
func (r *Replica) advance(ctx context.Context, state *State) (wait, err error) {
	self, proposer := r.snapshot()
	others := self.others()
	switch next := decide(self, r.survey(ctx, self, others, func(answer) {})); {
	case next.adopt != nil:
		return r.found(state, next.adopt, proposer)
	case next.propose != nil:
		if len(others) == 0 && r.sharesAddress(ctx, self) {
			return nil, fmt.Errorf("%s also leads to another control plane, and each would found a cluster of its own: "+
				"list one address of each member in Servers, and no load balancer or name that they share", self.Address)
		}
		ca, err := NewCA()
		if err != nil {
			return nil, err
		}
		return r.found(state, &charter{CA: ca, Founders: next.propose}, proposer)
	case next.join != nil:
		return r.join(ctx, state, next.join)
	default:
		return next.wait, nil
	}
}

// sharesAddress reports whether another replica responds at this one's address, as behind a load balancer or round-robin DNS. With a longer
// list, the others' reports show that. It asks in turn, since concurrent lookups of a name share one result.
func (r *Replica) sharesAddress(ctx context.Context, self report) bool {
	ctx, cancel := context.WithTimeout(ctx, askTimeout) // it may be unable to reach itself
	defer cancel()
	for range addressSamples {
		there := r.ask(ctx, report{}, self.Address) // with its own report, it would count as a proposer that has just started
		if there.err == nil && there.Instance != self.Instance {
			return true
		}
	}
	return false
}

// found makes this replica a founder. proposer is the value of that field from before the survey.
func (r *Replica) found(state *State, c *charter, proposer string) (wait, err error) {
	// A proposer that has lost its disk since it sent this charter may just have heard that this replica is empty, and write another.
	// Following the first one would leave each with too few founders.
	r.mu.Lock()
	current := r.proposer == proposer
	r.self.HasData = current
	r.mu.Unlock()
	if !current {
		return errors.New("the first of Servers has just started"), nil
	}

	state.CA, state.Founders = c.CA, c.Founders
	state.Joining, state.Founding = false, true
	state.Peers = slices.DeleteFunc(slices.Clone(c.Founders), func(p store.Peer) bool { return p.Name == state.Name })
	r.cfg.Logger.Info("founding a new cluster", zap.String("member", state.Name), zap.Any("founders", c.Founders))
	return nil, r.save(state)
}

func (r *Replica) join(ctx context.Context, state *State, servers []string) (wait, err error) {
	resp, err := r.cfg.Join(ctx, servers, Request{Name: state.Name, Address: state.Address})
	if errors.As(err, new(Refusal)) {
		return nil, err
	}
	if err != nil {
		return fmt.Errorf("waiting for a place in the cluster: %w", err), nil
	}

	state.CA, state.Peers = resp.CA, resp.Peers
	return nil, r.save(state)
}

func (r *Replica) save(state *State) error {
	if err := state.Save(r.cfg.Dir); err != nil {
		return err
	}
	r.publish(state)
	return nil
}

// Confirm returns an error unless this member may admit others, and the replica that asks to join is the one at the address that it names.
func (r *Replica) Confirm(ctx context.Context, req Request) error {
	self, _ := r.snapshot()
	if len(self.Servers) == 1 {
		return errors.New("this member lists only itself, and would found a second cluster if it lost its disk: " +
			"restart it with all members in Servers")
	}

	switch there := r.ask(ctx, self, req.Address); {
	case there.err != nil:
		return fmt.Errorf("this member cannot reach %s: %w", req.Address, there.err)
	case there.Name != req.Name:
		return fmt.Errorf("this member finds %q at %s, and not %q", there.Name, req.Address, req.Name)
	}
	return nil
}

func (r *Replica) snapshot() (self report, proposer string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.self, r.proposer
}

// survey asks some addresses at once. It calls each with an answer as soon as it arrives, concurrently.
func (r *Replica) survey(ctx context.Context, self report, addresses []string, each func(answer)) []answer {
	answers := make([]answer, len(addresses))
	var asking sync.WaitGroup
	for i, address := range addresses {
		asking.Go(func() {
			answers[i] = r.ask(ctx, self, address)
			each(answers[i])
		})
	}
	asking.Wait()
	return answers
}

func (r *Replica) ask(ctx context.Context, self report, address string) answer {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	var theirs report
	if err := call(ctx, r.cfg.Secrets, r.cfg.Dial, address, ReportPath, self, &theirs); err != nil {
		return answer{listed: address, err: err}
	}
	return answer{listed: address, report: theirs}
}

// repeat calls attempt until it fails or has no reason to wait.
func (r *Replica) repeat(ctx context.Context, attempt func() (wait, err error)) error {
	defer r.waitFor(nil)
	for began := time.Now(); ; {
		wait, err := attempt()
		if wait == nil || err != nil {
			return err
		}
		if ctx.Err() == nil {
			r.waitFor(wait)
		}
		if !rungroup.Sleep(ctx, min(minSurveyPause+time.Since(began)/10, maxSurveyPause)) {
			return ctx.Err()
		}
	}
}

// waitFor records why the replica waits. Replicas start in any order, so that is no failure.
func (r *Replica) waitFor(reason error) {
	r.mu.Lock()
	r.waiting = reason
	since := time.Since(r.logged.time)
	due := reason != nil && since >= newReasonInterval && (reason.Error() != r.logged.text || since >= sameReasonInterval)
	if due {
		r.logged = loggedReason{text: reason.Error(), time: time.Now()}
	}
	r.mu.Unlock()
	if due {
		r.cfg.Logger.Warn("cannot start yet", zap.String("reason", strings.ReplaceAll(reason.Error(), "\n", "; ")))
	}
}

// Waiting returns what Locate or Settle waits for. It is nil for a nil Replica.
func (r *Replica) Waiting() error {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.waiting
}
