package clustercli

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/keelson-dev/keelson/kubelet"
)

// registrationFlags defines the flags for the Node's labels and taints, with the names and the syntax of the upstream kubelet. They add to
// what the application has configured, and replace a label with the same key, or a taint with the same key and effect.
func registrationFlags(f *pflag.FlagSet, c *kubelet.Config) {
	f.Func("node-labels", "`labels` of the Node, such as disk=ssd,topology.kubernetes.io/zone=a", eachItem(func(item string) error {
		key, value, ok := strings.Cut(item, "=")
		if !ok {
			return errors.New("want KEY=VALUE, such as disk=ssd")
		}
		key, value = strings.TrimSpace(key), strings.TrimSpace(value)
		if err := checkKeyAndValue(key, value); err != nil {
			return err
		}
		c.Labels = labels.Merge(c.Labels, labels.Set{key: value})
		return nil
	}))

	usage := "`taints` of a new Node, such as dedicated=db:NoSchedule; a Node that exists keeps its own"
	f.Func("register-with-taints", usage, eachItem(func(item string) error {
		taint, err := parseTaint(item)
		if err != nil {
			return err
		}
		others := slices.DeleteFunc(slices.Clone(c.Taints), func(other corev1.Taint) bool { return taint.MatchTaint(&other) })
		c.Taints = append(others, taint)
		return nil
	}))
}

// eachItem returns a parser of a comma-separated list.
func eachItem(parse func(string) error) func(string) error {
	return func(list string) error {
		for _, item := range strings.FieldsFunc(list, func(r rune) bool { return r == ',' }) {
			if err := parse(item); err != nil {
				return fmt.Errorf("%q: %w", item, err)
			}
		}
		return nil
	}
}

func parseTaint(text string) (corev1.Taint, error) {
	pair, effect, _ := strings.Cut(text, ":")
	key, value, _ := strings.Cut(pair, "=")
	taint := corev1.Taint{Key: strings.TrimSpace(key), Value: strings.TrimSpace(value)}
	taint.Effect = corev1.TaintEffect(strings.TrimSpace(effect))
	switch taint.Effect {
	case corev1.TaintEffectNoSchedule, corev1.TaintEffectPreferNoSchedule, corev1.TaintEffectNoExecute:
		return taint, checkKeyAndValue(taint.Key, taint.Value)
	}
	return taint, errors.New("want KEY=VALUE:EFFECT or KEY:EFFECT, with the effect NoSchedule, PreferNoSchedule or NoExecute")
}

// checkKeyAndValue applies the syntax that labels and taints share.
func checkKeyAndValue(key, value string) error {
	if problems := validation.IsQualifiedName(key); len(problems) > 0 {
		return fmt.Errorf("invalid key: %s", problems[0])
	}
	if problems := validation.IsValidLabelValue(value); len(problems) > 0 {
		return fmt.Errorf("invalid value: %s", problems[0])
	}
	return nil
}
