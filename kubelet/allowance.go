package kubelet

import (
	"fmt"
	"strings"
)

// A small pod can expand to far more data: a variable can repeat earlier ones, and any number of items can name one ConfigMap.
const (
	maxArguments   = 6 << 20  // of an environment, or of a command with its arguments. Linux starts no process with more.
	maxSubPath     = 4096     // PATH_MAX
	maxPullSecrets = 2 << 20  // of a pod. Their credentials take up to 30 times as much.
	maxVolumeBytes = 64 << 20 // of the files that the kubelet writes into one volume

	perString = 10  // the overhead that Linux counts for each variable
	perFile   = 256 // the memory for a file in addition to its name and content
)

// allowance bounds the bytes that are built from a pod's references.
type allowance struct{ used, limit int }

func (a *allowance) take(bytes int) error {
	if a.used += bytes; a.used > a.limit {
		return fmt.Errorf("the values add up to more than %d bytes: refer to fewer or smaller ones", a.limit)
	}
	return nil
}

// expand replaces $(NAME) with a variable's value, and charges the result to the allowance. $$ stands for one $, and an unknown name is
// left unchanged. The syntax is that of container commands, args and env in the Kubernetes API.
func (a *allowance) expand(s string, find func(string) (string, bool)) (string, error) {
	var b strings.Builder
	for s != "" {
		var part string
		part, s = cutExpanded(s, find)
		if err := a.take(len(part)); err != nil {
			return "", err
		}
		b.WriteString(part)
	}
	return b.String(), nil
}

// expandAll is expand for each argument of a command.
func (a *allowance) expandAll(args []string, find func(string) (string, bool)) (out []string, _ error) {
	for _, arg := range args {
		expanded, err := a.expand(arg, find)
		if err != nil {
			return nil, err
		}
		out = append(out, expanded)
	}
	return out, nil
}

// cutExpanded returns the expansion of the first reference, escape or plain text of s.
func cutExpanded(s string, find func(string) (string, bool)) (part, rest string) {
	switch i := strings.IndexByte(s, '$'); {
	case i < 0 || s == "$":
		return s, ""
	case i > 0:
		return s[:i], s[i:]
	case s[1] == '$':
		return "$", s[2:]
	case s[1] != '(':
		return s[:2], s[2:]
	}
	end := strings.IndexByte(s, ')')
	if end < 0 {
		return s, ""
	}
	if value, ok := find(s[2:end]); ok {
		return value, s[end+1:]
	}
	return s[:end+1], s[end+1:]
}
