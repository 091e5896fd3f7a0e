package command

import (
	"cmp"
	"fmt"
	"os"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/keelson-dev/keelson/cli/internal/cmdline"
	"github.com/keelson-dev/keelson/controlplane"
)

// secretFlag defines the flag for the cluster's secret. It takes a file, since a value would be visible to every user of the machine.
func (p *Program) secretFlag(f *pflag.FlagSet, into *string) {
	variable := p.Variable(cmdline.ClusterSecret)
	*into = cmp.Or(os.Getenv(variable), p.Config.Join.Secret)
	f.Var(cmdline.SecretFile(into), cmdline.ClusterSecret+"-file", `file with the output of "token secret"; or set `+variable)
}

func (p *Program) tokenSecret() *cobra.Command {
	return &cobra.Command{
		Use:   "secret",
		Short: "Generate the secret from which the members of a cluster start",
		Long: `Generate the secret from which the members of a cluster start, and print it. That needs no running cluster.
Give it to every server, with the URLs of all of them in --join. It gives access to everything.`,
		Example: p.example("$0 token secret"),
		Args:    arguments(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, err := fmt.Fprintln(cmd.OutOrStdout(), controlplane.NewSecret())
			return err
		},
	}
}

func (p *Program) tokenCredential() *cobra.Command {
	var secret string
	cmd := &cobra.Command{
		Use:   "credential",
		Short: "Derive the agents' credential from the cluster's secret",
		Long: `Derive the agents' credential from the cluster's secret, and print it. That needs no running cluster.
Agents take it in place of a token, and need no --ca-hash with it. It cannot add a member.`,
		Example: p.example("$0 token credential --cluster-secret-file ./secret"),
		Args:    arguments(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			variable := p.Variable(cmdline.ClusterSecret)
			flag := cmd.Flags().Lookup(cmdline.ClusterSecret + "-file")
			if path := cmdline.PathVariable(variable + "_FILE"); path != "" && !flag.Changed {
				if err := flag.Value.Set(path); err != nil {
					return fmt.Errorf("%s_FILE: %w", variable, err)
				}
			}
			if secret == "" {
				return usagef(`the cluster's secret is required: set --%s or %s to the output of "token secret"`, flag.Name, variable)
			}

			credential, err := controlplane.AgentCredential(secret)
			if err == nil {
				_, err = fmt.Fprintln(cmd.OutOrStdout(), credential)
			}
			return err
		},
	}
	p.secretFlag(cmd.Flags(), &secret)
	return cmd
}
