package command

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

func (p *Program) agentKinds() (kinds []*kind.Kind) {
	for _, a := range p.allAgents() {
		if a.Kind != nil { // the server reports its absence
			kinds = append(kinds, a.Kind)
		}
	}
	return kinds
}

// unitKinds returns the kinds that agents run and that have a subresource, in the order of their declaration.
func (p *Program) unitKinds(subresource string) (kinds []*kind.Kind) {
	for _, a := range p.allAgents() {
		if a.Units != nil && slices.Contains(a.Subresources, subresource) {
			kinds = append(kinds, a.Units)
		}
		for _, units := range a.Runs {
			if units != nil && units.Untyped().Kind.Kind() != nil {
				kinds = append(kinds, units.Untyped().Kind.Kind())
			}
		}
	}
	return kinds
}

// runsUnitsOf reports whether a kind is in the Runs of some agents, so that its objects have an agent.UnitStatus.
func (p *Program) runsUnitsOf(k *kind.Kind) bool {
	return slices.ContainsFunc(p.unitKinds(""), k.Is)
}

func singular(k *kind.Kind) string { return cmp.Or(k.Singular, strings.ToLower(k.Name)) }

// findKind returns the first kind that a word names, as it would for kubectl.
func findKind(kinds []*kind.Kind, word string) (*kind.Kind, error) {
	resource, group, qualified := strings.Cut(strings.ToLower(word), ".")
	var known []string
	for _, k := range kinds {
		names := append([]string{k.Plural, singular(k), strings.ToLower(k.Name)}, k.ShortNames...)
		groupMatches := !qualified || group == k.Group || group == k.Version+"."+k.Group
		if slices.Contains(names, resource) && groupMatches {
			return k, nil
		}
		known = append(known, singular(k))
	}
	slices.Sort(known)
	return nil, usagef("unknown kind %q: want %s", word, strings.Join(slices.Compact(known), ", "))
}

// findObject reads KIND/NAME, or NAME for the first of kinds.
func findObject(kinds []*kind.Kind, arg string) (k *kind.Kind, name string, err error) {
	word, name, qualified := strings.Cut(arg, "/")
	switch {
	case !qualified && len(kinds) > 0 && arg != "":
		return kinds[0], arg, nil
	case name == "" || strings.Contains(name, "/"):
		return nil, "", usagef("%q: want KIND/NAME", arg)
	}
	k, err = findKind(kinds, word)
	return k, name, err
}

// findUnit is findObject with advice for a user who has named an agent.
func (p *Program) findUnit(kinds []*kind.Kind, arg string) (*kind.Kind, string, error) {
	k, name, err := findObject(kinds, arg)
	if _, _, notAgent := findObject(p.agentKinds(), arg); err != nil && notAgent == nil {
		return nil, "", usagef("%s is an agent: name one of the units that it runs, which get %s lists", arg, kinds[0].Plural)
	}
	return k, name, err
}

// namespaceOf returns the command's namespace, or "" for a cluster-scoped kind.
func (r *remote) namespaceOf(k *kind.Kind) string {
	if k.Namespaced {
		return r.namespace
	}
	return ""
}

// completeObjects lets shells complete a command's first argument with the names of objects.
func (p *Program) completeObjects(cmd *cobra.Command, kinds []*kind.Kind) *cobra.Command {
	cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, typed string) (names []string, _ cobra.ShellCompDirective) {
		k, name, err := findObject(kinds, typed+"x")
		r := &remote{Program: p, cmd: cmd}
		flags := remoteFlags{kubeconfig: flagValue(cmd, "kubeconfig"), server: flagValue(cmd, "server")}
		if len(args) > 0 || err != nil || r.connect(flags) != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		defer r.client.Close()
		ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
		defer cancel()
		// A shell cannot show an error.
		page, _ := client.For(r.client, kind.Untyped(k)).List(ctx, client.InNamespace(r.namespaceOf(k)), client.Cached())
		for _, obj := range page.Items {
			if candidate := strings.TrimSuffix(typed+"x", name) + obj.GetName(); strings.HasPrefix(candidate, typed) {
				names = append(names, candidate)
			}
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	}
	return cmd
}

const completionTimeout = 3 * time.Second
