package command

import (
	"context"
	"os"
	"regexp"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/keelson-dev/keelson/controlplane"
)

// secretName matches the names of flags that take a credential, the application's too.
var secretName = regexp.MustCompile(`(^|-)(token|passphrase|password|secret|key)$`)

// unsetSecrets removes the variables that may hold credentials from the environment, so that no child process inherits them. That
// includes those of the other commands, since a server and an agent on one machine often share a file of variables.
func (p *Program) unsetSecrets(cmd *cobra.Command) {
	for _, name := range []string{"backup-passphrase", "backup-url", "restore"} { // a URL may have a password or a signature
		unsetenv(p.variable(name))
	}
	walk(cmd.Root(), func(other *cobra.Command) {
		other.Flags().VisitAll(func(f *pflag.Flag) {
			if secretName.MatchString(f.Name) {
				unsetenv(p.variable(f.Name))
			}
		})
	})
}

// trackStorages returns a function that removes the credentials of the server's backup storages from the environment. Call it when all
// are open, since they may share variables. Only a storage knows whether it will read them again, so it has to name them.
func (s *server) trackStorages() (unsetSecrets func()) {
	opened := []controlplane.BackupStorage{s.Config.Backups.Storage}
	openers := s.BackupStorages
	s.BackupStorages = map[string]func(context.Context, string) (controlplane.BackupStorage, error){}
	for scheme, open := range openers {
		if open == nil {
			continue
		}
		s.BackupStorages[scheme] = func(ctx context.Context, url string) (controlplane.BackupStorage, error) {
			storage, err := open(ctx, url)
			opened = append(opened, storage)
			return storage, err
		}
	}
	return func() {
		for _, storage := range opened {
			if storage, ok := storage.(interface{ SecretVariables() []string }); ok {
				unsetenv(storage.SecretVariables()...)
			}
		}
	}
}

func unsetenv(names ...string) {
	for _, name := range names {
		_ = os.Unsetenv(name) // fails only for a name that no variable can have
	}
}
