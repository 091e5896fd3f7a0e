package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/url"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/agent/internal/unitlog"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/mask"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

const (
	tokensDir  = "tokens"      // Task.TokenDir
	tokensFile = "tokens.json" // see savedTokens

	tokenPatience = 2 * time.Second // how long a start waits for newer tokens than the saved ones
	maxTokenDelay = 10 * time.Second
)

// Token returns the unit's bearer token for an audience in Needs.Tokens, which controlplane.Self.AuthenticateUnit verifies. It does not
// wait, and needs no control plane. Call it for each use, since the agent replaces the token when the signing key changes. Log masks it.
// To call a kind.Handler with it, use [Task.ClientFor].
func (t *Task[U]) Token(audience string) (string, error) {
	tokens := t.attempt.tokens.byAudience()
	if tokens[audience] == "" {
		return "", fmt.Errorf("agent: Token: the audience is %q, want one of Needs.Tokens: %q", audience, slices.Sorted(maps.Keys(tokens)))
	}
	return tokens[audience], nil
}

// unitTokens keeps the tokens of a binding current, in memory and in files. It has a goroutine from the first start until the last run has
// returned, since a watcher would miss Runner.Prepare and the grace period. Only the worker's goroutine calls await, resume and close.
type unitTokens struct {
	*binding
	output  *unitlog.Log
	current atomic.Pointer[savedTokens] // replaced, never modified
	failure atomic.Pointer[error]       // the result of the last renewal; nil before the first

	outdated chan struct{} // asks for a renewal
	renewed  chan struct{} // holds a value after each renewal, even a failed one
	recheck  chan struct{} // asks whether the endpoint has changed
	written  apiEndpoint   // the endpoint in the files; only keepCurrent uses it
	cancel   context.CancelFunc
	running  sync.WaitGroup
}

// savedTokens lets a unit start offline, or outlive the agent.
type savedTokens struct {
	agentapi.UnitTokens
	Masked []string `json:"masked"` // these tokens and earlier ones, which a process may still have
}

func newUnitTokens(b *binding, output *unitlog.Log) *unitTokens {
	return &unitTokens{
		binding: b, output: output, outdated: make(chan struct{}, 1), renewed: make(chan struct{}, 1), recheck: make(chan struct{}, 1),
	}
}

func (t *unitTokens) audiences() []string {
	if s := t.status(t.unit()); s.Keelson != nil {
		return s.Keelson.Tokens
	}
	return nil
}

func (t *unitTokens) byAudience() map[string]string {
	if current := t.current.Load(); current != nil {
		return current.Tokens
	}
	return nil
}

// lacksAny reports whether a status has an audience for which there is no token yet.
func (t *unitTokens) lacksAny(s *UnitStatus) bool {
	return s.Keelson != nil && slices.ContainsFunc(s.Keelson.Tokens, func(audience string) bool { return t.byAudience()[audience] == "" })
}

// path returns Task.TokenDir.
func (t *unitTokens) path() string {
	if len(t.byAudience()) == 0 {
		return ""
	}
	return t.dir.join(tokensDir)
}

// await is the step that waits until the unit has all of its tokens.
func (t *unitTokens) await(*start) error {
	if len(t.audiences()) == 0 {
		return nil
	}
	t.resume()
	if t.failure.Load() == nil {
		ctx, cancel := context.WithTimeout(t.wanted, tokenPatience)
		defer cancel()
		await(ctx, t.renewed)
	}
	missing := func(audience string) bool {
		return t.byAudience()[audience] == "" || !t.dir.sub(tokensDir).has(audience)
	}
	for reported := false; slices.ContainsFunc(t.audiences(), missing); {
		if failure := t.failure.Load(); failure != nil && *failure != nil && !reported {
			t.reportReason(t.wanted, unitstate.ReasonPreparing, shorten(fmt.Sprint("the agent cannot get the unit's tokens: ", *failure)))
			reported = true
		}
		rungroup.Notify(t.outdated)
		if !await(t.wanted, t.renewed) {
			return context.Cause(t.wanted)
		}
	}
	return nil
}

// resume loads what an earlier process has saved and begins the renewals, unless it has done so or the unit needs no token.
func (t *unitTokens) resume() {
	if t.cancel != nil || len(t.audiences()) == 0 {
		return
	}
	saved := &savedTokens{}
	if !t.dir.Load(tokensFile, saved) {
		saved = &savedTokens{}
	}
	t.use(saved)
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.wanted))
	t.cancel = cancel
	t.running.Go(func() { t.keepCurrent(ctx) })
}

func (t *unitTokens) use(tokens *savedTokens) {
	for _, token := range tokens.Masked {
		t.output.Mask(token)
	}
	t.current.Store(tokens)
}

func (t *unitTokens) keepCurrent(ctx context.Context) {
	_ = t.writeFiles() // for a start with saved tokens, which does not await the renewal; the renewal reports a failure
	for failures := 0; ; {
		err := cmp.Or(t.renew(ctx), t.writeFiles())
		t.failure.Store(&err)
		rungroup.Notify(t.renewed)
		delay := min(100*time.Millisecond<<min(failures, 10), maxTokenDelay)
		if !rungroup.Sleep(ctx, delay-rand.N(delay/2)) {
			return
		}
		if err != nil {
			if failures++; failures == 5 {
				t.log.Warn("cannot renew the unit's tokens; retrying", zap.Error(err))
			}
		} else if failures = 0; !t.awaitOutdated(ctx) {
			return
		}
	}
}

// awaitOutdated keeps the endpoint current, which needs no request, until a renewal is due or a write has to be retried. It returns false
// when ctx is canceled.
func (t *unitTokens) awaitOutdated(ctx context.Context) bool {
	for {
		select {
		case <-ctx.Done():
			return false
		case <-t.outdated:
			return true
		case <-t.recheck:
			if t.link.currentEndpoint() != t.written && t.writeFiles() != nil {
				return true
			}
		}
	}
}

func (t *unitTokens) renew(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	response, err := t.link.client().Do(ctx, &client.Request{
		Verb: client.Create, Kind: t.kind, Namespace: t.key.Namespace, Name: t.key.Name,
		Subresource: agentapi.TokensSubresource, Call: &kind.Call{Query: url.Values{"binding": {t.id}}},
	})
	if err != nil {
		return err
	}
	var issued agentapi.UnitTokens
	if err := errors.Join(json.NewDecoder(response.Body).Decode(&issued), response.Body.Close()); err != nil {
		return err
	}
	if err := agentapi.ValidateAudiences(slices.Collect(maps.Keys(issued.Tokens))); err != nil {
		return err
	}
	if current := t.current.Load(); issued.Version != current.Version {
		masked, _ := mask.Recent(current.Masked, slices.Collect(maps.Values(issued.Tokens)))
		t.use(&savedTokens{issued, masked})
	}
	return nil
}

// writeFiles writes the files that have changed. Any user can read them through a mount, but only the agent can enter the binding's
// directory.
func (t *unitTokens) writeFiles() error {
	tokens, dir := t.current.Load(), t.dir.sub(tokensDir)
	if len(tokens.Tokens) == 0 {
		return nil
	}
	t.written = t.link.currentEndpoint()
	if err := replaceFiles(dir, changedFiles(dir, t.endpointFiles(t.written))); err != nil { // first, since a start waits only for tokens
		return err
	}
	changed := changedFiles(dir, tokens.Tokens)
	if len(changed) == 0 {
		return nil
	}
	if err := t.dir.Save(tokensFile, tokens); err != nil { // first, so that the next process masks all that the unit has read
		return err
	}
	return replaceFiles(dir, changed)
}

// changedFiles returns those of the given contents, keyed by file name, that differ from the files in a directory.
func changedFiles(dir stateDir, contents map[string]string) map[string]string {
	changed := maps.Clone(contents)
	maps.DeleteFunc(changed, func(name, want string) bool {
		content, _ := os.ReadFile(dir.join(name)) // it need not exist
		return string(content) == want
	})
	return changed
}

func replaceFiles(dir stateDir, contents map[string]string) error {
	if len(contents) == 0 {
		return nil
	}
	return dir.disk.Write(func() error {
		err := cmp.Or(files.MkdirAll(dir.path, 0o700), os.Chmod(dir.path, 0o755))
		for name, content := range contents {
			err = cmp.Or(err, files.ReplacePath(dir.join(name), []byte(content), 0o644))
		}
		return err
	})
}

// close ends the renewals. The files stay until the binding's directory is removed.
func (t *unitTokens) close() {
	if t.cancel != nil {
		t.cancel()
		t.running.Wait()
	}
}

// noteTokenTerms is called after each heartbeat, and renews all tokens if they may no longer be valid. A new enrollment opens a new
// session.
func (a *Agent) noteTokenTerms(ack agentapi.Acknowledgment) {
	terms := agentapi.Acknowledgment{Session: ack.Session, Restored: ack.Restored, TokenKey: ack.TokenKey}
	if a.tokenTerms == terms {
		return
	}
	a.tokenTerms = terms
	for w := range a.workers {
		rungroup.Notify(w.tokens.outdated)
	}
}
