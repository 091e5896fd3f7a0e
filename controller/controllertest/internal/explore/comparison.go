package explore

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"k8s.io/apimachinery/pkg/api/resource"
)

const claimKind = "PersistentVolumeClaim"

// retainedKinds lists the kinds whose objects hold data or history, and which correct controllers therefore keep.
func retainedKinds() []string {
	return []string{claimKind, "PersistentVolume", "VolumeSnapshot", "Namespace", "ControllerRevision", "ReplicaSet", "Job"}
}

var (
	historyWords    = regexp.MustCompile(`(?i)\.(last|prev|old|initial|original|first)|history|revision|restart|attempt`)
	specDigestWords = regexp.MustCompile(`(?i)checksum|[./]hash$|(spec|template|config|revision|pod)-?hash`)
	digestWords     = regexp.MustCompile(`(?i)hash|checksum|digest`)
)

// comparison checks that history does not matter: changing the input must end like creating the result.
type comparison struct {
	before, after stage // the change
	fresh         stage // of creating its result
	usual         stage // of creating the samples as they are
	path          string
	guessed       bool // the result has a value that may make no sense
}

// refusal reports whether the change cannot be judged, and why.
func (c comparison) refusal() (reason string, refused bool) {
	if reason = cmp.Or(c.fresh.failure(), c.after.complaint(true, c.before, c.fresh)); reason != "" {
		return reason, true
	}
	hasSucceeded := c.before.hasFinished() && c.after.failure() == ""
	if hasSucceeded && c.path != "" && !c.created("Job") {
		return "the object has finished its work", true
	}
	// A controller that cannot work with the new input leaves the existing children alone.
	fewer := c.fresh.children() < c.before.children()
	if c.fresh.complaint(false, c.usual) != "" && (fewer || c.fresh.complaint(false, c.usual, c.after) == "") {
		return c.fresh.complaint(false, c.usual), true
	}
	if fewer && troubleWords.MatchString(c.fresh.complaint(false, c.before)) {
		return c.fresh.complaint(false, c.before), true
	}
	if fewer && c.guessed {
		return "a generated value leads to fewer children, so it may be invalid (see Operator.Values)", true
	}
	losesAllChildren := fewer && c.fresh.children() == 0 && c.before.children() > 1
	if losesAllChildren && !strings.HasSuffix(c.path, ".enabled") {
		return "if created that way, it has no children at all, so the controller may consider it incomplete", true
	}
	// A refusal of the earlier input may be final.
	persists := c.after.complaint(false, c.fresh) != "" && c.after.complaint(false, c.before) == ""
	if persists && c.path != "" && c.after.children() < c.fresh.children() {
		return "the earlier input was rejected, which may be final: " + c.after.complaint(false, c.fresh), true
	}
	subjects := subjectsOf(c.after, c.fresh)
	old, got, want := c.before.state(subjects), c.after.state(subjects), c.fresh.state(subjects)
	for name, w := range want {
		if g := got[name]; w.creator == byTest && (g == nil || c.inputDiffers(name, g, w)) {
			return "the stored spec is not the same as if created that way, for example because of a default", true
		}
		if o := old[name]; o != nil && shrinks(o, w) {
			return "a volume would have to shrink", true
		}
	}
	for name, w := range want {
		if g := got[name]; g != nil && c.keepsPod(g, w) {
			return "existing pods keep their spec, as those of a ReplicaSet do", true
		}
	}
	reason = cmp.Or(c.after.warning(c.usual), c.after.unreached())
	if reason != "" && c.after.failure() == "" && len(c.problems()) > 0 {
		return reason, true
	}
	return "", false
}

// inputDiffers reports whether the spec of a sample differs in more than the controller's results, such as a taint. Defaults that a
// webhook or the controller derives from other fields stay, so the inputs are then not the same.
func (c comparison) inputDiffers(name string, got, want *group) bool {
	return slices.ContainsFunc(differing(got.fields, want.fields), func(path string) bool {
		return isSpec(path) && (c.mayDefault(name) || (!c.after.hasWritten(name, path) && !c.fresh.hasWritten(name, path)))
	})
}

// mayDefault reports whether the controller's writes to the spec of a sample may be defaults. They may if it reconciles the sample, and
// either reports its status or responds to an edit of the same spec.
func (c comparison) mayDefault(name string) bool {
	r := c.after.run
	reconciled := slices.ContainsFunc(r.samples.of(primary, referenced), func(o *sample) bool { return r.nameOf(o.id) == name })
	return reconciled && slices.ContainsFunc(r.writes(), func(w *write) bool {
		if r.nameOf(w.id) != name || w.old == nil || w.new == nil {
			return false
		}
		return (w.actor == byProcess && w.subresource == "status") || (w.actor == byTest && slices.ContainsFunc(r.changedFields(w), isSpec))
	})
}

// keepsPod reports whether pods that the controller manages itself differ from fresh ones, and it shows no intention of replacing them:
// it has not done so, and keeps no checksum of their spec.
func (c comparison) keepsPod(got, want *group) bool {
	managesPods := got.kind == "Pod" && got.creator == byProcess
	unchanged := managesPods && got.count == want.count && !c.created("Pod")
	if !unchanged || c.after.failure() != "" {
		return false
	}
	for path := range want.fields {
		if isMetadata(path) && specDigestWords.MatchString(path) {
			return false
		}
	}
	return len(differing(got.fields, want.fields)) > 0 && !c.wrote("Pod", func(*write) bool { return true })
}

func isSpec(path string) bool { return within(path, "spec") }

func isStorage(path string) bool { return strings.HasSuffix(path, "resources.requests.storage") }

// shrinks reports whether a volume would have to become smaller, which Kubernetes does not allow.
func shrinks(from, to *group) bool {
	return from.creator == byProcess && slices.ContainsFunc(differing(from.fields, to.fields), func(path string) bool {
		a, errA := resource.ParseQuantity(from.fields[path])
		b, errB := resource.ParseQuantity(to.fields[path])
		return isStorage(path) && ((errA == nil && errB == nil && b.Cmp(a) < 0) || strings.Contains(from.fields[path], ","))
	})
}

// problems returns the differences that history does not explain.
func (c comparison) problems() []problem {
	if failures := c.after.failures(anyError); len(failures) > 0 {
		return failures
	}
	subjects := subjectsOf(c.after, c.fresh)
	old, got, want := c.before.state(subjects), c.after.state(subjects), c.fresh.state(subjects)
	var out []problem
	for name := range subjects {
		o, g, w := cmp.Or(old[name], &group{}), cmp.Or(got[name], &group{}), cmp.Or(want[name], &group{})
		kind := kindIn(name)
		retained := slices.Contains(retainedKinds(), kind)
		isRecord := retained && kind != claimKind && (kind != "Job" || g.count != 1 || w.count != 1)
		renamed := got.count(kind) == want.count(kind) && old.count(kind) > 0 && c.created(kind)
		switch {
		case isRecord && want.count(kind) <= got.count(kind): // they record events that did happen
		case kind == "Pod" && cmp.Or(g.creator, w.creator) == byCluster: // they follow from their workload
		case g.count != w.count && renamed: // by a counter, or by a hash that includes one
		case g.count > w.count && (retained || o.count == 0): // it holds data, or the change itself has needed it
		case g.count > 0 && w.count == 0:
			out = append(out, found(checkHistory, name, "still exists; if created that way, it does not"))
		case g.count == 0 && w.count > 0:
			out = append(out, found(checkHistory, name, "is missing; if created that way, it exists"))
		case g.count != w.count:
			out = append(out, found(checkHistory, name, "there are %d; if created that way, %d", g.count, w.count))
		default:
			for _, path := range differing(g.fields, w.fields) {
				if !c.explains(g, path, o.fields[path], w.fields[path], want) {
					text := fmt.Sprintf("%s is %s; if created that way, %s", path, show(g.fields, path), show(w.fields, path))
					out = append(out, problem{checkHistory, name, path, strings.TrimSpace(text)})
				}
			}
		}
	}
	out = withoutPlacement(out, c.after, c.fresh)
	// Ignoring an object's difference also ignores what the status says about it.
	isCause := func(p problem) bool { return !within(p.aspect, "status") }
	hadCause := slices.ContainsFunc(out, isCause)
	if out = c.after.run.reportable(out); hadCause && !slices.ContainsFunc(out, isCause) {
		return nil
	}
	return out
}

// wrote reports whether the process has responded to the change with a certain write of a kind.
func (c comparison) wrote(kind string, matches func(*write) bool) bool {
	return slices.ContainsFunc(c.after.run.steps[c.after.step].writes, func(w *write) bool {
		return w.actor == byProcess && w.id.kind == kind && matches(w)
	})
}

func (c comparison) created(kind string) bool {
	return c.wrote(kind, func(w *write) bool { return w.verb == "create" })
}

// explains reports whether a field of g may differ from its value in a fresh object. old is its value before the change.
func (c comparison) explains(g *group, path, old, want string, fresh state) bool {
	got := g.fields[path]
	unchanged := got == old
	_, notNumber := strconv.Atoi(got)
	switch {
	case c.after.run.harmless(path, got, want) || got == outdated || want == anyTime:
		return true
	case within(path, "status") && strings.Contains(path, "onditions["):
		return want == "" && !unchanged // the change itself has added it
	case within(path, "status"):
		accumulates := old != "" && strings.Contains(path, "[]") && strings.Contains(got, old) && strings.Contains(got, want)
		return (!unchanged && !accumulates) || historyWords.MatchString(path)
	case g.creator == byTest && within(path, "metadata.finalizers"):
		return len(got) > len(want) // there may still be something to clean up
	case isMetadata(path) && !unchanged && got != "": // a record of the change, such as a revision
		return true
	case isMetadata(path) && (historyWords.MatchString(path) || got == want): // an empty value is as good as none
		return true
	case isMetadata(path) && g.kind == "Pod" && digestWords.MatchString(path): // it records how the pod was created
		return !specDigestWords.MatchString(path)
	case notNumber == nil && old == want && strings.Contains(strings.ToLower(path), "generation"):
		return true
	case g.kind == "Job": // it runs once, unless the controller keeps a checksum in order to run it again
		return !isMetadata(path) || !digestWords.MatchString(path)
	case g.kind == claimKind && isSpec(path): // all else is immutable
		return !isStorage(path)
	case strings.Contains(path, "volumeClaimTemplates"): // these are immutable, so controllers resize the claims
		return !isStorage(path) || c.wrote(claimKind, func(*write) bool { return true })
	case strings.HasSuffix(path, ".imagePullPolicy"): // the API server derives it from the first image
		return !strings.Contains(strings.ToLower(c.path), "pullpolicy")
	case path == "spec.replicas":
		return fresh.count("HorizontalPodAutoscaler") > 0
	}
	return want == "<node port>" && got != "" // any port will do
}
