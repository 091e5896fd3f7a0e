package cmdline

import (
	"cmp"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/keelson-dev/keelson/internal/release"
)

// addVersion gives a root the version command and the --version flag, unless the application has a command of that name or takes arguments.
func addVersion(root *cobra.Command) {
	if takesArguments(root) {
		return
	}
	build := release.Describe()
	build.Version = cmp.Or(root.Version, build.Version) // the application may set it with the linker
	cmd := versionCommand(build)
	addFreeCommand(root, cmd)
	if !cmd.HasParent() || root.Version != "" || hasVersionFlag(root) {
		return
	}
	root.Version = fmt.Sprintf("%s (Keelson release %s, %s, %s)", build.Version, build.Release, build.Go, build.Platform)
	root.Flags().Bool("version", false, "print the version in one line") // cobra's own flag would take -v
	annotate(root.Flags().Lookup("version"), cobra.FlagSetByCobraAnnotation, []string{"true"})
}

// hasVersionFlag includes subcommands, since their flags may precede their names.
func hasVersionFlag(root *cobra.Command) (found bool) {
	has := func(f *pflag.FlagSet) bool { return f.Lookup("version") != nil }
	walk(root, func(cmd *cobra.Command) {
		found = found || has(cmd.Flags()) || slices.ContainsFunc(persistentFlags(cmd), has)
	})
	return found
}

func versionCommand(build release.Build) *cobra.Command {
	return WithOutput(&cobra.Command{
		Use:   "version",
		Short: "Print the version of this binary",
		Long: `Print the version of this binary, without contacting a cluster.
Its release is what "get" and "member list" show in the column RELEASE for an agent or a member that runs it.`,
		Args: rejectArguments,
		// These replace the application's hooks, which may need its services. The field turns off the check of its required flags.
		PersistentPreRun:  func(cmd *cobra.Command, _ []string) { cmd.DisableFlagParsing = true },
		PersistentPostRun: func(*cobra.Command, []string) {},
		RunE: func(cmd *cobra.Command, _ []string) error {
			return PrintResult(cmd, build, func(w io.Writer) { printBuild(w, build) })
		},
	})
}

func printBuild(w io.Writer, build release.Build) {
	revision := cmp.Or(build.Revision, "unknown")
	if build.Modified {
		revision += " (modified)"
	}
	fmt.Fprintf(w, "Module:\t%s\nVersion:\t%s\nRevision:\t%s\n", cmp.Or(build.Module, "unknown"), build.Version, revision)
	fmt.Fprintf(w, "Keelson:\t%s\nRelease:\t%s\n", build.Keelson, build.Release)
	fmt.Fprintf(w, "Go:\t%s\nPlatform:\t%s\n", build.Go, build.Platform)
}
