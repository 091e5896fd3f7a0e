package explore

import (
	"regexp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/placement"
)

// nodeFaults lists the loss of a Node after step i, if pods have started or the samples were created in that step. It prefers a Node
// with pods. One that a sample names is needed, and stays.
func (r *Run) nodeFaults(i int, started []*object) []fault {
	nodesAreIrrelevant := r.script == nil || (len(started) == 0 && (i != r.script.created || !r.reads(kind.Node.Kind())))
	if nodesAreIrrelevant {
		return nil
	}
	var names []string
	for _, o := range started {
		names = append(names, o.api.(*corev1.Pod).Spec.NodeName)
	}
	slices.Sort(names)
	for _, node := range r.steps[i].rest.nodes {
		names = append(names, node.Name)
	}
	for _, name := range names {
		isNamed := slices.ContainsFunc(r.samples.objects, func(o *sample) bool {
			return o.kind != "Node" && strings.Contains(encode(r.script.trees[o]), ":"+encode(name))
		})
		if !isNamed {
			return []fault{{class: nodeLost, step: i, last: i, target: "Node " + name}}
		}
	}
	return nil
}

// loseNode deletes a Node. As in Kubernetes, its pods outlive it for a while, during which the controller restarts and so looks at
// everything. The Node registers again in the end, which makes the result comparable. It reports whether all that was possible.
func (r *Run) loseNode(name string, s *snapshot) bool {
	c := r.clientFor(authn.System("node-lifecycle"))
	nodes := client.For(c, kind.Node)
	i := slices.IndexFunc(s.nodes, func(node *corev1.Node) bool { return node.Name == name })
	if i < 0 || nodes.Delete(r.ctx, "", name) != nil {
		return false
	}
	r.restart()
	r.sleep(r.cfg.Quiet / 2)
	for _, o := range r.snapshot().objects {
		pod, ok := o.api.(*corev1.Pod)
		r.mu.Lock()
		isLost := ok && pod.Spec.NodeName == name && r.isServer(o.uid)
		r.mu.Unlock()
		if isLost && client.IgnoreNotFound(client.For(c, kind.Pod).Delete(r.ctx, pod.Namespace, pod.Name, client.GracePeriod(0))) != nil {
			return false
		}
	}
	r.failIfLasting(func(now *snapshot) []problem { return r.failuresForLackOf(name, now) })
	if placement.IsAdded(s.nodes[i]) { // it has been replaced, if it is still needed
		return true
	}
	node := s.nodes[i].DeepCopy()
	node.ObjectMeta = metav1.ObjectMeta{Name: name, Labels: node.Labels, Annotations: node.Annotations}
	_, err := nodes.Create(r.ctx, node)
	return err == nil
}

// failuresForLackOf returns the reconciles that fail because a Node does not exist. They may while a pod still names it, such as one of
// the samples, which Kubernetes would have removed. The caller holds mu.
func (r *Run) failuresForLackOf(node string, now *snapshot) []problem {
	for _, o := range now.objects {
		if pod, ok := o.api.(*corev1.Pod); ok && pod.Spec.NodeName == node && !r.isServer(o.uid) {
			return nil
		}
	}
	var out []problem
	for key, err := range r.failing {
		if strings.Contains(err.Error(), encode(node)+" not found") {
			out = append(out, found(checkErrors, r.keyName(key), "keeps failing, although the Node's pods are gone: %v", err))
		}
	}
	return r.reportable(out)
}

// placement returns the Nodes of the pods of a stage, by the names of nameOf.
func (s stage) placement() map[string]string {
	nodes := map[string][]string{}
	for _, o := range s.rest().objects {
		if pod, ok := o.api.(*corev1.Pod); ok {
			nodes[s.run.nameOf(o.id)] = append(nodes[s.run.nameOf(o.id)], pod.Spec.NodeName)
		}
	}
	out := map[string]string{}
	for name, list := range nodes {
		out[name] = strings.Join(slices.Sorted(slices.Values(list)), ",")
	}
	return out
}

// includes reports whether a placement has all pods of another, on the same Nodes.
func includes(placement, part map[string]string) bool {
	for name, nodes := range part {
		if placement[name] != nodes {
			return false
		}
	}
	return true
}

// constraintPath matches the fields that constrain where a pod may run, as opposed to where it does.
var constraintPath = regexp.MustCompile(`\.(nodeSelector|affinity|tolerations|topologySpreadConstraints)\b`)

// withoutPlacement drops the differences between two stages that may only reflect where pods run. A pod stays on its Node, so that depends
// on the history.
func withoutPlacement(problems []problem, a, b stage) []problem {
	if len(problems) == 0 {
		return problems
	}
	sameNodes := slices.EqualFunc(a.rest().nodes, b.rest().nodes, func(x, y *corev1.Node) bool { return x.Name == y.Name })
	if x, y := a.placement(), b.placement(); sameNodes && (includes(x, y) || includes(y, x)) { // pods may be missing, but none has moved
		return problems
	}
	words := distinctiveWords(slices.Concat(a.rest().nodes, b.rest().nodes))
	input := ""
	var lookalikes []string
	if script := a.run.script; script != nil {
		lookalikes = script.samples.namesThatMention(words)
		for _, o := range script.samples.of(primary, referenced) {
			input += encode(o.tree["spec"])
		}
		input += script.clause
	}
	return slices.DeleteFunc(problems, func(p problem) bool {
		text := strings.Join(append(quotedValue.FindAllString(p.text, -1), p.object, p.aspect), " ")
		text = nonWord.ReplaceAllString(text, " ")
		for _, name := range lookalikes {
			text = strings.ReplaceAll(text, name, " ")
		}
		follows := slices.ContainsFunc(words, func(word string) bool {
			isChosen := constraintPath.MatchString(p.aspect) && strings.Contains(input, encode(word))
			return !isChosen && mentions(text, word)
		})
		isCount := !sameNodes && within(p.aspect, "status")
		return p.check != checkErrors && p.check != checkFinalizer && (follows || isCount)
	})
}

// namesThatMention returns the names and namespaces of samples that only happen to contain one of the words, such as node-exporter.
func (s *samples) namesThatMention(words []string) (names []string) {
	for _, o := range s.objects {
		for _, name := range []string{o.name, o.namespace} {
			if !slices.Contains(words, name) && slices.ContainsFunc(words, func(word string) bool { return mentions(name, word) }) {
				names = append(names, name)
			}
		}
	}
	return names
}

var nonWord = regexp.MustCompile(`[^\w.:/-]+`)

// distinctiveWords returns the names, addresses and label values that distinguish Nodes.
func distinctiveWords(nodes []*corev1.Node) (words []string) {
	for _, node := range nodes {
		words = append(words, node.Name)
		for _, address := range node.Status.Addresses {
			words = append(words, address.Address)
		}
		for key, value := range node.Labels {
			differs := func(other *corev1.Node) bool { return other.Labels[key] != "" && other.Labels[key] != value }
			if slices.ContainsFunc(nodes, differs) && value != "" {
				words = append(words, value)
			}
		}
	}
	return words
}
