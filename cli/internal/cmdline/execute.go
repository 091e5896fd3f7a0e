package cmdline

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/keelson-dev/keelson/apiserver/client"
)

// usageError is a mistake in the arguments that a command finds while it runs.
type usageError struct{ error }

// Usagef returns an error for which the exit code is 2.
func Usagef(format string, args ...any) error { return usageError{fmt.Errorf(format, args...)} }

// Main implements cli.Main and agentcli.Main.
func Main(root *cobra.Command) {
	ctx, stop := WithSignals(context.Background())
	code := Execute(ctx, root, os.Args[1:])
	stop()
	os.Exit(code)
}

// Execute runs the command that args select, prints its error and returns the exit code.
func Execute(ctx context.Context, root *cobra.Command, args []string) int {
	root.SilenceErrors, root.SilenceUsage = true, true
	Finalize(root)
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd(args...)
	started := false
	walk(root, func(cmd *cobra.Command) {
		wrapFlags(cmd, false)
		if run := cmd.RunE; run != nil {
			cmd.RunE = func(cmd *cobra.Command, args []string) error {
				started = true
				return run(cmd, args)
			}
		}
	})
	root.SetArgs(normalize(root, args))
	cmd, err := root.ExecuteContextC(ctx)
	if err == nil {
		return 0
	}
	if exit, ok := errors.AsType[*client.ExitError](err); ok {
		return exit.Code
	}
	if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok {
		err = unknownFlag(cmd, unknown.GetSpecifiedName())
	}
	_, usage := errors.AsType[usageError](err)
	if usage = usage || !started; usage {
		err = redactTokens(err) // it may quote any argument
	}
	message := strings.TrimPrefix(err.Error(), root.Name()+": ") // the errors of the library begin with "keelson: "
	fmt.Fprintf(root.ErrOrStderr(), "%s: %s\n", root.Name(), PrintableLines(message))
	if usage {
		return 2
	}
	return 1
}

func walk(cmd *cobra.Command, visit func(*cobra.Command)) {
	visit(cmd)
	for _, sub := range cmd.Commands() {
		walk(sub, visit)
	}
}

// normalize rewrites flags in the syntax of package flag, such as -data-dir and --v, to that of pflag. It also splits the line of
// "token create" if that is one argument, which is how PowerShell passes $(...).
func normalize(root *cobra.Command, args []string) []string {
	args = append([]string{}, args...) // never nil, for which cobra reads os.Args
	cmd := root
	for i := 0; i < len(args) && args[i] != "--"; i++ {
		if joinLine.MatchString(args[i]) && cmd.Flag("join") != nil {
			args = slices.Replace(args, i, i+1, strings.Fields(args[i])...)
		}
		arg := args[i]
		if !strings.HasPrefix(arg, "-") || arg == "-" {
			at := slices.IndexFunc(cmd.Commands(), func(sub *cobra.Command) bool { return sub.Name() == arg || sub.HasAlias(arg) })
			if at >= 0 {
				cmd = cmd.Commands()[at]
			} else if cmd.Annotations[TakesCommand] != "" || cmd.DisableFlagParsing {
				break
			}
			continue
		}
		cmd.InitDefaultHelpFlag()
		rest := strings.TrimPrefix(arg[1:], "-")
		name, _, hasValue := strings.Cut(rest, "=")
		if name == "" {
			continue
		}
		flag, short := cmd.Flag(name), shorthand(cmd, name[:1])
		switch {
		case flag != nil || (short == nil && len(name) > 1):
			args[i] = "--" + rest
		case len(name) == 1:
			args[i], flag = "-"+rest, short
		}
		if flag != nil && flag.NoOptDefVal == "" && !hasValue {
			i++ // the flag's value
		}
	}
	return args
}

// TakesCommand annotates a command whose arguments are another program's, flags included.
const TakesCommand = "keelson.dev/takes-command"

func shorthand(cmd *cobra.Command, letter string) *pflag.Flag {
	if flag := cmd.Flags().ShorthandLookup(letter); flag != nil {
		return flag
	}
	return cmd.InheritedFlags().ShorthandLookup(letter)
}

func unknownFlag(cmd *cobra.Command, name string) error {
	if args := cmd.Flags().Args(); cmd.HasSubCommands() && len(args) > 0 && cmd.ValidateArgs(args) != nil { // the flag of an unknown command
		return UnknownArgument(cmd, args[0])
	}
	advice := fmt.Sprintf("see %s --help", cmd.CommandPath())
	if similar := similarFlag(cmd.Flags(), name); similar != "" {
		advice = "did you mean --" + similar + "?"
	}
	return fmt.Errorf("flag provided but not defined: -%s; %s", name, advice)
}

// similarFlag returns a flag whose name differs only in case and separators, or "".
func similarFlag(flags *pflag.FlagSet, name string) (similar string) {
	bare := strings.NewReplacer("-", "", "_", "")
	flags.VisitAll(func(f *pflag.Flag) {
		if strings.EqualFold(bare.Replace(f.Name), bare.Replace(name)) {
			similar = f.Name
		}
	})
	return similar
}

// UnknownArgument returns the error for an argument that cmd does not take.
func UnknownArgument(cmd *cobra.Command, arg string) error {
	if value, _ := rewriteBool(arg); value == "true" || value == "false" {
		return Usagef("unknown argument %q; a flag that is true or false takes its value as in --NAME=%s", arg, arg)
	}
	if similar := cmd.SuggestionsFor(arg); len(similar) > 0 {
		return Usagef("unknown argument %q; did you mean %s?", arg, strings.Join(similar, " or "))
	}
	return Usagef("unknown argument %q; see %s --help", arg, cmd.CommandPath())
}
