package cmdline

import (
	"errors"
	"reflect"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// additions are the subcommands and flags that a command gets once the application has added its own. Applications written against an
// earlier release may own any name that it left free. pflag panics on a second flag, and cobra picks either of two commands.
//
// Finalize is given only a cobra tree, so the additions travel in it, as the value of a hidden flag.
type additions struct {
	commands []*cobra.Command
	flags    []func(*pflag.FlagSet)
	isRoot   bool                 // the command is from NewRoot, though it may be mounted in another tree
	attached any                  // see Attach
	noArgs   cobra.PositionalArgs // a validator of ours that rejects all arguments, or nil
}

const additionsFlag = "keelson-additions"

func (*additions) String() string   { return "" }
func (*additions) Type() string     { return "" }
func (*additions) Set(string) error { return errors.New("it cannot be set") }

func additionsOf(cmd *cobra.Command) *additions {
	f := cmd.Flags()
	if f.Lookup(additionsFlag) == nil {
		f.VarPF(&additions{}, additionsFlag, "", "").Hidden = true
	}
	return f.Lookup(additionsFlag).Value.(*additions)
}

// Attach stores a value in a root command, where [Attached] finds it.
func Attach(root *cobra.Command, value any) { additionsOf(root).attached = value }

// Attached returns the first value that is attached to a command in a tree, or nil.
func Attached(tree *cobra.Command) (value any) {
	walk(tree, func(cmd *cobra.Command) {
		if value == nil && cmd.Flags().Lookup(additionsFlag) != nil {
			value = additionsOf(cmd).attached
		}
	})
	return value
}

// LaterCommands makes Finalize add each subcommand, unless the application uses its name as a command or an alias, or takes arguments.
func LaterCommands(parent *cobra.Command, subcommands ...*cobra.Command) {
	a := additionsOf(parent)
	for _, sub := range subcommands {
		AcceptCommonForms(sub)
		a.commands = append(a.commands, sub)
	}
}

// LaterFlags makes Finalize add each flag that define creates, unless the application uses its name. Bind such a flag to a variable:
// a lookup by name may find the application's.
func LaterFlags(cmd *cobra.Command, define func(*pflag.FlagSet)) {
	a := additionsOf(cmd)
	a.flags = append(a.flags, define)
}

// Finalize makes the additions to a tree of commands. A second call does nothing.
func Finalize(root *cobra.Command) {
	addVersion(root) // first, or the --version of a mounted tree would count as the application's
	walk(root, func(cmd *cobra.Command) {
		if cmd.Flags().Lookup(additionsFlag) == nil {
			return
		}
		a := additionsOf(cmd)
		for _, define := range a.flags {
			addFreeFlags(cmd, define)
		}
		if !takesArguments(cmd) {
			for _, sub := range a.commands {
				addFreeCommand(cmd, sub)
			}
		}
		a.commands, a.flags = nil, nil
		if a.isRoot {
			addVersion(cmd)
		}
	})
}

// takesArguments reports whether the application has given a command arguments, which a new subcommand would take away from it.
// It does not call the application's validator, which may depend on flags or on the number of arguments.
func takesArguments(cmd *cobra.Command) bool {
	if cmd.Args == nil {
		return cmd.HasParent() || !cmd.HasSubCommands() // cobra then rejects arguments only for a root with commands
	}
	is := func(f cobra.PositionalArgs) bool {
		return reflect.ValueOf(f).Pointer() == reflect.ValueOf(cmd.Args).Pointer()
	}
	if cmd.Flags().Lookup(additionsFlag) != nil && is(additionsOf(cmd).noArgs) {
		return false
	}
	return !is(wantCommand) && !is(cobra.NoArgs)
}

func addFreeFlags(cmd *cobra.Command, define func(*pflag.FlagSet)) {
	defined := pflag.NewFlagSet("", pflag.ContinueOnError)
	define(defined)
	defined.VisitAll(func(flag *pflag.Flag) {
		if !HasFlag(cmd, flag.Name) {
			wrapFlag(cmd, flag, true)
			addFlag(cmd, flag, allFlags(cmd))
		}
	})
}

// HasFlag reports whether a command has or inherits a flag. Within the function passed to [LaterFlags], it finds the application's flags.
func HasFlag(cmd *cobra.Command, name string) bool {
	return slices.ContainsFunc(allFlags(cmd), func(f *pflag.FlagSet) bool { return f.Lookup(name) != nil })
}

func allFlags(cmd *cobra.Command) []*pflag.FlagSet { return append(persistentFlags(cmd), cmd.Flags()) }

// addFreeCommand keeps the names of the subcommand's flags, which hide inherited ones. No existing invocation runs that subcommand.
func addFreeCommand(parent, sub *cobra.Command) {
	if slices.ContainsFunc(parent.Commands(), func(c *cobra.Command) bool { return c.Name() == sub.Name() || c.HasAlias(sub.Name()) }) {
		return
	}
	inherited := persistentFlags(parent)
	walk(sub, func(cmd *cobra.Command) {
		own := cmd.Flags()
		cmd.ResetFlags() // a flag set cannot forget a shorthand
		own.VisitAll(func(flag *pflag.Flag) { addFlag(cmd, flag, inherited) })
	})
	parent.AddCommand(sub)
}

// addFlag adds a flag, without its shorthand if that stands for another flag.
func addFlag(cmd *cobra.Command, flag *pflag.Flag, others []*pflag.FlagSet) {
	for _, f := range others {
		if other := f.ShorthandLookup(flag.Shorthand); other != nil && other.Name != flag.Name {
			flag.Shorthand = ""
		}
	}
	cmd.Flags().AddFlag(flag)
}

// persistentFlags returns the flags that cobra merges into those of a command and its subcommands.
func persistentFlags(cmd *cobra.Command) []*pflag.FlagSet {
	sets := []*pflag.FlagSet{pflag.CommandLine}
	for ; cmd != nil; cmd = cmd.Parent() {
		sets = append(sets, cmd.PersistentFlags())
	}
	return sets
}
