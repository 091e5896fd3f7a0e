package command

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/cli/internal/cmdline"
	"github.com/keelson-dev/keelson/internal/unit/logstream"
)

// logRequest holds the flags of the logs command.
type logRequest struct {
	logstream.Options
	tailLines int
	selector  string

	set *query // is set by target if the request is for all units of a set
}

func (p *Program) logsCommand() *cobra.Command {
	kinds := slices.Concat(p.unitKinds("log"), p.setKinds(), p.ownerKinds())
	var l logRequest
	cmd := &cobra.Command{
		Use:   "logs [KIND/]NAME",
		Short: "Print the output of the named " + kinds[0].Name,
		Long: "Print the output of the named " + kinds[0].Name + `, or of another KIND that agents run.
For a set, an object that owns one set, or with --selector and an optional KIND, each line begins with the name of its unit.
--follow then includes new units, and continues until it is interrupted.
For a set, --previous includes its last failure of the past seven days, even if a rollout has deleted that unit.`,
		Example: p.example("$0 logs build --tail 20", "$0 logs -f -n team "+singular(kinds[0])+"/build"),
		Args: func(cmd *cobra.Command, args []string) error {
			if l.selector != "" && len(args) == 0 {
				return nil
			}
			return arguments(1, 1)(cmd, args)
		},
	}
	f := cmd.Flags()
	f.BoolVarP(&l.Follow, "follow", "f", false, "wait for it to start, and keep printing until it stops")
	f.IntVar(&l.tailLines, "tail", -1, "print only this many `lines` from the end; not with --follow")
	f.Int64Var(&l.TailBytes, "tail-bytes", -1, "begin this many `bytes` before the end")
	cmdline.Alternatives(f, "tail", "follow")
	cmdline.LaterFlags(cmd, func(f *pflag.FlagSet) {
		f.BoolVarP(&l.Previous, "previous", "p", false, "print the end of the last run that has failed")
		f.BoolVar(&l.Timestamps, "timestamps", false, "begin each line with the time at which the agent got it")
		f.StringVarP(&l.selector, "selector", "l", "", "label `selector` of the units, such as app=web")
	})
	return p.remoteCommand(p.completeObjects(withNamespace(cmd), kinds), func(ctx context.Context, r *remote, args []string) error {
		err := l.print(ctx, r, kinds, args)
		if l.Follow && ctx.Err() != nil { // an interrupt is how following ends
			return nil
		}
		return err
	})
}

func (l *logRequest) print(ctx context.Context, r *remote, kinds []*kind.Kind, args []string) error {
	q, err := l.target(ctx, r, kinds, args)
	needsRunner := l.Previous || l.Timestamps || q.name == ""
	switch k := q.resource.Kind; {
	case err != nil:
		return err
	case l.Previous && l.Follow:
		return usagef("--previous and --follow are both set, but a run that has failed has no further output")
	case !r.runsUnitsOf(k) && needsRunner:
		return usagef("the application itself serves the logs of %s, so --previous, --timestamps and --selector do not apply", k.Plural)
	case q.name != "":
		return l.printOne(ctx, r, k, q.name, r.cmd.OutOrStdout())
	case l.Follow:
		return l.followAll(ctx, r, q)
	}
	return l.printAll(ctx, r, q)
}

// target returns the query for the units that the arguments and the selector name.
func (l *logRequest) target(ctx context.Context, r *remote, kinds []*kind.Kind, args []string) (q query, _ error) {
	selector, err := labels.Parse(l.selector)
	if err != nil || (l.selector != "" && selector.Empty()) {
		return q, usagef("--selector %q: want labels, such as app=web,tier!=db", l.selector)
	}
	k := kinds[0]
	switch {
	case len(args) == 0:
	case l.selector != "" && !strings.Contains(args[0], "/"):
		k, err = findKind(r.unitKinds("log"), args[0])
	default:
		k, q.name, err = findObject(kinds, args[0])
	}
	if err != nil {
		return q, err
	}
	if owner := (namedSet{remote: r, kind: k, name: q.name}); owner.isOwner() {
		set, err := owner.ownedSet(ctx)
		if err != nil {
			return q, err
		}
		k, q.name, r.namespace = set.kind, set.name, set.namespace
	}

	q.resource.Kind, q.namespace, q.labels = k, r.namespaceOf(k), l.selector
	if units := r.memberKind(k); units != nil {
		_, err = r.fetch(ctx, q)
		if l.selector == "" {
			l.set = new(q)
		}
		q.labels = strings.TrimSuffix(agent.SetLabel+"="+q.name+","+l.selector, ",")
		q.resource.Kind, q.name = units, ""
	} else if q.name != "" && l.selector != "" {
		err = usagef("the name of a unit cannot be combined with --selector")
	}
	return q, err
}

// memberKind returns the kind of the units of a kind of sets, and nil for any other.
func (p *Program) memberKind(sets *kind.Kind) *kind.Kind {
	for _, units := range p.declaredKinds() {
		if units.Sets == sets {
			return units.Kind.Kind()
		}
	}
	return nil
}

func (l *logRequest) printOne(ctx context.Context, r *remote, k *kind.Kind, name string, to io.Writer) error {
	log, err := client.For(r.client, kind.Untyped(k)).Stream(ctx, r.namespaceOf(k), name, "log", l.Query())
	if err != nil {
		return err
	}
	defer log.Close()
	if l.tailLines >= 0 {
		return copyTail(to, log, l.tailLines)
	}
	_, err = io.Copy(to, log)
	return err
}

// copyTail copies the last n lines.
func copyTail(to io.Writer, from io.Reader, n int) error {
	var tail [][]byte
	lines := bufio.NewReader(from)
	for {
		line, err := lines.ReadBytes('\n')
		if len(line) > 0 {
			tail = append(tail, line)
			tail = tail[max(0, len(tail)-n):]
		}
		if errors.Is(err, io.EOF) {
			_, err = to.Write(bytes.Join(tail, nil))
			return err
		}
		if err != nil {
			return err
		}
	}
}
