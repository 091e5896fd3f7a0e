package command

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/api/validate/content"

	"github.com/keelson-dev/keelson/cli/internal/cmdline"
)

// selection holds the flags with which get, delete and wait select objects.
type selection struct {
	labels, fields     string
	all, allNamespaces bool
	impliesAll         bool // a type alone selects all of its objects
	files              fileFlags
}

// define adds the flags that all three commands have.
func (s *selection) define(cmd *cobra.Command) {
	cmd.Args = cobra.ArbitraryArgs
	f := withNamespace(cmd).Flags()
	f.StringVarP(&s.labels, "selector", "l", "", "label `selector`, such as app=web,tier!=db")
	f.StringVar(&s.fields, "field-selector", "", "field `selector`, such as metadata.name!=web")
	f.BoolVarP(&s.allNamespaces, "all-namespaces", "A", false, "select objects in all namespaces")
	cmdline.Alternatives(f, "all-namespaces", "namespace")
	s.files.define(f)
}

func (s *selection) defineAll(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&s.all, "all", false, "select all objects of the type in the namespace")
}

// queries returns what the flags and arguments select. With files, there may be both queries and an error about other objects.
func (s *selection) queries(ctx context.Context, r *remote, args []string) ([]query, error) {
	hasSelector := strings.Trim(s.labels+s.fields, ", \t\r\n") != "" // a blank one, as from an unset variable, would select everything
	if len(s.files.paths) > 0 {
		otherSelection := len(args) > 0 || hasSelector || s.allNamespaces || s.all
		if otherSelection {
			return nil, usagef("--filename cannot be combined with arguments, selectors, --all or --all-namespaces")
		}
		return s.files.queries(ctx, r)
	}
	if err := checkFieldSelector(s.fields); err != nil {
		return nil, err
	}
	references, err := parseReferences(args)
	if err != nil {
		return nil, err
	}
	selectsAll := s.all || s.impliesAll
	switch hasNames := references[0].name != ""; {
	case hasNames && (hasSelector || s.all):
		return nil, usagef("names cannot be combined with selectors or --all")
	case hasSelector && s.all:
		return nil, usagef("--all cannot be combined with selectors")
	case !hasNames && !hasSelector && !selectsAll:
		return nil, usagef("want a name after %q, a --selector or --all", args[0])
	}
	served, err := r.discover(ctx)
	if err != nil {
		return nil, err
	}
	var queries []query
	for _, ref := range references {
		named, err := served.named(ref.typ)
		if err != nil {
			return nil, err
		}
		for _, res := range named {
			q := query{resource: res, name: ref.name, labels: s.labels, fields: s.fields}
			switch {
			case !s.allNamespaces:
				q.namespace = r.namespaceOf(res.Kind)
			case res.Namespaced && ref.name != "":
				return nil, usagef("%s: a name needs --namespace, not --all-namespaces", q)
			}
			if !slices.Contains(queries, q) {
				queries = append(queries, q)
			}
		}
	}
	return queries, nil
}

// checkFieldSelector rejects a term that is only an operator, as from variables that are not set. The server would ignore it.
func checkFieldSelector(text string) error {
	for term := range strings.SplitSeq(text, ",") {
		if term = strings.TrimSpace(term); term != "" && strings.Trim(term, "!=") == "" {
			return usagef("--field-selector %q: want FIELD=VALUE or FIELD!=VALUE", text)
		}
	}
	return nil
}

// reference is a type, and the name of an object or "".
type reference struct{ typ, name string }

// parseReferences reads TYPE[,TYPE...] [NAME...] or TYPE/NAME..., and returns at least one reference.
func parseReferences(args []string) (references []reference, _ error) {
	if len(args) == 0 {
		return nil, usagef("too few arguments; want TYPE [NAME...], TYPE/NAME... or --filename")
	}
	if strings.Contains(args[0], "/") {
		for _, arg := range args {
			typ, name, _ := strings.Cut(arg, "/")
			if typ == "" || checkName(name) != nil {
				return nil, usagef("%q: want TYPE/NAME", arg)
			}
			references = append(references, reference{typ, name})
		}
		return references, nil
	}
	for typ := range strings.SplitSeq(args[0], ",") {
		if len(args) == 1 {
			references = append(references, reference{typ: typ})
		}
		for _, name := range args[1:] {
			if err := checkName(name); err != nil {
				return nil, usagef("%w; want TYPE NAME... or TYPE/NAME...", err)
			}
			references = append(references, reference{typ, name})
		}
	}
	return references, nil
}

// checkName rejects the names that would address something other than one object.
func checkName(name string) error {
	if name == "" {
		return errors.New("the name is empty")
	}
	if problems := content.IsPathSegmentName(name); len(problems) > 0 {
		return fmt.Errorf("the name %q %s", name, problems[0])
	}
	return nil
}

// completeTypes lets shells complete a command's first argument with the application's kinds, instead of with files.
func (p *Program) completeTypes(cmd *cobra.Command) *cobra.Command {
	cmd.ValidArgsFunction = func(_ *cobra.Command, args []string, typed string) (types []string, _ cobra.ShellCompDirective) {
		for _, k := range p.ownKinds() {
			if len(args) == 0 && k != nil && strings.HasPrefix(k.Plural, typed) {
				types = append(types, k.Plural)
			}
		}
		return types, cobra.ShellCompDirectiveNoFileComp
	}
	return cmd
}

// exampleType returns a type for the examples in a command's help.
func (p *Program) exampleType() string {
	for _, k := range slices.Concat(p.unitKinds("log"), p.ownKinds()) {
		if k != nil {
			return singular(k)
		}
	}
	return "configmap"
}
