package explore

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// The fault classes.
const (
	crashBefore = "crash-before"
	crashAfter  = "crash-after"
	crashLong   = "crash-long"
	failure     = "error"
	outage      = "outage"
	lostReply   = "lost-reply"
	conflict    = "conflict"
	delay       = "delay"
	overtake    = "overtake"
	restart     = "restart"
	stale       = "stale"
	down        = "down"
	lag         = "lag"
	late        = "late"
	missed      = "missed"
	slowCluster = "slow-cluster"
	deleteOwned = "delete-owned"
	changeOwned = "change-owned"

	podSlow          = "pod-slow"
	podUnready       = "pod-unready"
	podReplaced      = "pod-replaced"
	podTerminating   = "pod-terminating"
	nodeLost         = "node-lost"
	foreignLabel     = "foreign-label"
	foreignFinalizer = "foreign-finalizer"
	failover         = "failover"
	upgrade          = "upgrade"
)

// classes lists the fault classes in the order in which they are tried: those that are easiest to understand come first.
func classes() []string {
	return []string{
		failure, lostReply, conflict, restart, crashAfter, crashBefore, deleteOwned, changeOwned, late, lag,
		delay, down, missed, overtake, crashLong, slowCluster, outage, stale,
		podSlow, podUnready, podReplaced, foreignLabel, foreignFinalizer, failover, upgrade, podTerminating, nodeLost,
	}
}

// fault is one disturbance of a run.
type fault struct {
	class  string
	step   int    // in which it happens; 0 is the start of the controllers
	last   int    // the last step that it lasts through; at least step
	target string // the address of a request, a kind or an object, depending on class
}

// atRequest reports whether the target is a request of the fault's step.
func (f fault) atRequest() bool {
	return slices.Contains([]string{crashBefore, crashAfter, crashLong, failure, outage, lostReply, conflict, delay, overtake}, f.class) ||
		f.races()
}

// races reports whether another client adds its label or finalizer just before a request, and so after the controller has read the object.
func (f fault) races() bool {
	return (f.class == foreignLabel || f.class == foreignFinalizer) && strings.Contains(f.target, "#")
}

// atRest reports whether the fault happens after its step has come to rest.
func (f fault) atRest() bool {
	return slices.Contains([]string{restart, stale, failover, upgrade}, f.class) || (f.tampers() && !f.races())
}

// tampers reports whether the fault changes objects.
func (f fault) tampers() bool {
	always := []string{deleteOwned, changeOwned, podUnready, podReplaced, foreignLabel, foreignFinalizer, nodeLost}
	return slices.Contains(always, f.class) || (f.class == podTerminating && f.target != "")
}

// surrounds reports whether the fault changes the controller's surroundings. It is judged by its own rules, so it is never paired.
func (f fault) surrounds() bool {
	surroundings := []string{podSlow, podUnready, podReplaced, podTerminating, nodeLost, foreignLabel, foreignFinalizer, failover, upgrade}
	return slices.Contains(surroundings, f.class)
}

// reorders reports whether the fault changes what the controllers see, or when steps run. A run has at most one of those.
func (f fault) reorders() bool {
	return slices.Contains([]string{crashLong, overtake, stale, down, lag, late, missed, slowCluster}, f.class)
}

// String returns the form in a replay line, such as "down@2-3" or "error@1:create Pod default/web#1".
func (f fault) String() string {
	text := fmt.Sprintf("%s@%d", f.class, f.step)
	if f.last > f.step {
		text += fmt.Sprintf("-%d", f.last)
	}
	return strings.TrimSuffix(text+":"+f.target, ":")
}

// describe returns a description of the fault.
func (f fault) describe() string {
	target := strings.TrimSuffix(f.target, "#1")
	steps := fmt.Sprintf("step %d", f.step)
	if f.last > f.step {
		steps = fmt.Sprintf("steps %d to %d", f.step, f.last)
	}
	if f.races() {
		return fmt.Sprintf("another client adds a %s just before %s", strings.TrimPrefix(f.class, "foreign-"), target)
	}
	switch f.class {
	case crashBefore:
		return "the controller crashes before " + target
	case crashAfter:
		return "the controller crashes after " + target
	case crashLong:
		return "the controller crashes after " + target + " and is down during the next step"
	case failure:
		return target + " fails"
	case outage:
		return fmt.Sprintf("%s fails for %v", target, outageTime)
	case lostReply:
		return target + " succeeds, but the reply is lost"
	case conflict:
		return "another client changes the object just before " + target
	case delay:
		return target + " is delayed while other workers go on"
	case overtake:
		return "the next step happens just before " + target
	case restart:
		return "the controller restarts after " + steps
	case stale:
		step, request, _ := strings.Cut(target, ":")
		if request == "" {
			return fmt.Sprintf("the controller restarts after %s with a stale cache, from the end of step %s", steps, step)
		}
		return fmt.Sprintf("the controller restarts after %s with a stale cache, from before %s in step %s", steps, request, step)
	case down:
		return "the controller is down during " + steps
	case lag:
		return fmt.Sprintf("the %s cache lags during %s", target, steps)
	case late:
		return "all caches lag behind the controller's writes during " + steps
	case missed:
		return fmt.Sprintf("the controller misses the %s of %s and lists again", strings.TrimSpace(target+" events"), steps)
	case slowCluster:
		return "the garbage collector and other controllers are slow during " + steps
	case podSlow:
		return "pods are slow to become ready in " + steps
	case podUnready:
		return "the pods are unready for a while after " + steps
	case podReplaced:
		return fmt.Sprintf("%s is replaced and gets another IP after %s", target, steps)
	case podTerminating:
		if target == "" {
			return "pods are slow to terminate in " + steps
		}
		return fmt.Sprintf("%s is deleted after %s, and the controller restarts while it terminates", target, steps)
	case nodeLost:
		return fmt.Sprintf("%s vanishes for a while after %s, and the controller restarts", target, steps)
	case foreignLabel:
		return fmt.Sprintf("another client adds a label to %s after %s", target, steps)
	case foreignFinalizer:
		return fmt.Sprintf("another client adds a finalizer to %s after %s", target, steps)
	case failover:
		return "a second replica runs, and takes over after " + steps
	case upgrade:
		return "the controller is upgraded after " + steps
	case deleteOwned:
		return fmt.Sprintf("someone deletes %s after %s", target, steps)
	}
	return fmt.Sprintf("someone changes %s after %s", target, steps)
}

// plan is the content of a replay line.
type plan struct {
	seed       uint64
	experiment string   // the ID of a variation of the input, or empty
	edits      []string // the IDs of the edits that are steps of a derived scenario
	faults     []fault
}

func (p plan) String() string {
	text := fmt.Sprintf("seed=%d", p.seed)
	if p.experiment != "" {
		text += ";input=" + p.experiment
	}
	for _, id := range p.edits {
		text += ";step=" + id
	}
	for _, f := range p.faults {
		text += ";" + f.String()
	}
	return text
}

var faultSyntax = regexp.MustCompile(`^([a-z-]+)@(\d{1,6})(?:-(\d{1,6}))?(?::(.*))?$`)

func parsePlan(text string) (plan, error) {
	parts := strings.Split(strings.TrimSpace(text), ";")
	number, found := strings.CutPrefix(parts[0], "seed=")
	seed, err := strconv.ParseUint(number, 10, 64)
	if !found || err != nil {
		return plan{}, fmt.Errorf("replay %q: want the line of a report, such as seed=0;restart@2", text)
	}
	p := plan{seed: seed}
	for _, part := range parts[1:] {
		switch key, id, _ := strings.Cut(part, "="); key {
		case "nodes": // in the comments of accepted files that 896201d6 has written
			continue
		case "input":
			p.experiment = id
			continue
		case "step":
			p.edits = append(p.edits, id)
			continue
		}
		m := faultSyntax.FindStringSubmatch(part)
		if m == nil || !slices.Contains(classes(), m[1]) {
			return plan{}, fmt.Errorf("replay %q: %q is not a fault: want class@step:target, with one of the classes %s", text, part, strings.Join(classes(), ", "))
		}
		step, _ := strconv.Atoi(m[2]) // digits
		last, _ := strconv.Atoi(m[3]) // digits, or empty
		p.faults = append(p.faults, fault{m[1], step, max(step, last), m[4]})
	}
	return p, nil
}
