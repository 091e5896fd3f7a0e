package unitneeds

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// The limits and defaults that other packages rely on.
const (
	MaxDuration    = 365 * 24 * time.Hour
	MinSleepAfter  = time.Second      // gives the connection that woke a unit time to arrive
	DefaultBackoff = 10 * time.Second // of a Retry without a Backoff
)

const (
	minDuration    = time.Millisecond // catches a number of seconds that was given as a time.Duration
	maxDrainPeriod = time.Hour        // limits how long a unit's clients can hold up drains and preemption
	maxAmount      = 1 << 50          // keeps the scheduler's sums within the range of int64
	maxBackoff     = 24 * time.Hour
	maxRetries     = 10_000
	maxExitCodes   = 256
	maxSpreads     = 4
)

func validatePolicy(n *agent.Needs) error {
	switch p := n.Policy; {
	case !slices.Contains([]agent.LossPolicy{"", agent.Move, agent.Stay, agent.Exclusive}, p.OnLost):
		return fmt.Errorf("its policy for a lost agent is %q, want Move, Stay or Exclusive", p.OnLost)
	case !slices.Contains([]agent.RestartPolicy{"", agent.OnFailure, agent.Always}, p.Restart):
		return fmt.Errorf("its restart policy is %q, want OnFailure, Always or none", p.Restart)
	case p.MaxStarts < 0:
		return fmt.Errorf("its limit of starts is %d, want a positive number, or 0 for none", p.MaxStarts)
	case p.GraceSeconds < 0:
		return fmt.Errorf("its grace period is %d s, want a positive number, or 0 for 10 s", p.GraceSeconds)
	}
	return nil
}

// ValidateResources checks the resources that a unit requests or an agent offers. verb is "requests" or "offers", for the error.
func ValidateResources(verb string, resources agent.Resources) error {
	for name, amount := range resources {
		outOfRange := amount < 0 || amount > maxAmount
		if name == "" || name == "pods" || outOfRange {
			return fmt.Errorf(`it %s %d of %q, want between 0 and 2^50 of a resource that has a name other than "pods"`, verb, amount, name)
		}
	}
	return nil
}

func validateGang(n *agent.Needs) error {
	switch {
	case n.GangSize < 0 || (n.Gang == "") != (n.GangSize == 0):
		return fmt.Errorf("its gang is %q with the size %d, want a name and a positive size, or neither", n.Gang, n.GangSize)
	case n.WholeGang && n.Gang == "":
		return errors.New("it has WholeGang, but no gang: set Gang and GangSize")
	case n.WholeGang && n.Policy.Restart != "":
		return fmt.Errorf("it has both WholeGang and the restart policy %s, which restarts one member alone: use Retry", n.Policy.Restart)
	}
	return nil
}

func validateTimeout(n *agent.Needs) error {
	return validateDuration("timeout", n.Timeout, MaxDuration, "none")
}

func validateWaitTimeout(n *agent.Needs) error {
	return validateDuration("timeout for waiting", n.WaitTimeout, MaxDuration, "none")
}

func validateRetry(n *agent.Needs) error {
	r, policy := n.Retry, n.Policy
	switch {
	case r.Limit < 0 || r.Limit > maxRetries:
		return fmt.Errorf("its limit of retries is %d, want between 1 and %d, or 0 for none", r.Limit, maxRetries)
	case r.Limit == 0 && (len(r.ExitCodes) > 0 || r.Backoff != 0):
		return errors.New("it has exit codes or a back-off for retries, but their limit is 0: set Retry.Limit")
	case r.Limit > 0 && policy.Restart != "":
		return fmt.Errorf("it has both retries and the restart policy %s, want Retry to place it again or Policy.Restart to keep its agent",
			policy.Restart)
	case len(r.ExitCodes) > maxExitCodes:
		return fmt.Errorf("it has %d exit codes for retries, want at most %d, or none to retry any failure", len(r.ExitCodes), maxExitCodes)
	case slices.Contains(r.ExitCodes, 0):
		return errors.New("its exit codes for retries include 0, want those of failures, or none to retry any failure")
	}
	return validateDuration("back-off for retries", r.Backoff, maxBackoff, DefaultBackoff.String())
}

func validateData(n *agent.Needs) error {
	if n.Data.GiveUpAfter != 0 && !n.Data.Keep {
		return errors.New("it has a time to give up its data, but no data: set Data.Keep")
	}
	return validateDuration("time to give up its data", n.Data.GiveUpAfter, MaxDuration, "never")
}

func validateSleep(n *agent.Needs) error {
	switch {
	case n.SleepAfter == 0:
		return nil
	case n.SleepAfter < MinSleepAfter || n.SleepAfter > MaxDuration:
		return fmt.Errorf("it sleeps after %s, want between %s and %.0fh, or 0 for never", n.SleepAfter, MinSleepAfter, MaxDuration.Hours())
	case !slices.ContainsFunc(n.Ports, isTCP):
		return errors.New("it has SleepAfter but no TCP port, so nothing could wake it: add one to Ports")
	case n.Gang != "":
		return errors.New("it has both SleepAfter and a gang, whose members run together: remove one of them")
	}
	return nil
}

func validateSpread(n *agent.Needs) error {
	if len(n.Spread) > maxSpreads {
		return fmt.Errorf("it has %d rules for spreading, want at most %d", len(n.Spread), maxSpreads)
	}
	for i, rule := range n.Spread {
		switch {
		case rule.Max < 0:
			return fmt.Errorf("its spreading allows %d members together, want a positive number, or 0 for no limit", rule.Max)
		case rule.Label != "" && len(validation.IsQualifiedName(rule.Label)) > 0:
			return fmt.Errorf("it is spread over %q, want the key of a label such as zone, or none to spread over agents", rule.Label)
		case slices.ContainsFunc(n.Spread[:i], func(earlier agent.Spread) bool { return earlier.Label == rule.Label }):
			return fmt.Errorf("it is spread twice over %s, want one rule", cmp.Or(rule.Label, "agents"))
		}
	}
	return nil
}

func validateDrainPeriod(n *agent.Needs) error {
	if n.DrainPeriod != 0 && !slices.ContainsFunc(n.Ports, isTCP) {
		return errors.New("it has a DrainPeriod but no TCP port, so it has no connections to wait for: add one to Ports")
	}
	return validateDuration("period for draining", max(0, n.DrainPeriod), maxDrainPeriod, "the grace period")
}

func validateTokens(n *agent.Needs) error { return agentapi.ValidateAudiences(n.Tokens) }

func validateDuration(name string, d, ceiling time.Duration, zero string) error {
	if d != 0 && (d < minDuration || d > ceiling) {
		return fmt.Errorf("its %s is %s, want between %s and %.0fh, or 0 for %s", name, d, minDuration, ceiling.Hours(), zero)
	}
	return nil
}
