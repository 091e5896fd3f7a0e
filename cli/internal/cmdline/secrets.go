package cmdline

import (
	"os"
	"regexp"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// ClusterSecret is the setting that has the secret of the members. It has a variable and a flag for a file, but no flag for its value.
const ClusterSecret = "cluster-secret"

// secretName matches the names of flags that take a credential, including the application's.
var secretName = regexp.MustCompile(`(^|-)(token|passphrase|password|secret|key)$`)

// unsetSecrets removes the variables that may hold credentials from the environment, so that no child process inherits them. That
// includes those of the other commands, since a server and an agent on one machine often share a file of variables.
// Variables that set no flag, such as the keys of the AWS SDK, stay: the application may read them later.
func (app *App) unsetSecrets(cmd *cobra.Command) {
	unset := func(flag string) { _ = os.Unsetenv(app.Variable(flag)) } // fails only for a name that no variable can have

	// A URL may have a password or a signature.
	for _, name := range []string{ClusterSecret, "backup-passphrase", "backup-url", "restore"} {
		unset(name)
	}
	walk(cmd.Root(), func(other *cobra.Command) {
		other.Flags().VisitAll(func(f *pflag.Flag) {
			if secretName.MatchString(f.Name) {
				unset(f.Name)
			}
		})
	})
}
