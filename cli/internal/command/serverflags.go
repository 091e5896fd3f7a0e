package command

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/keelson-dev/keelson/cli/internal/cmdline"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/certs/clustersecret"
	"github.com/keelson-dev/keelson/store"
)

func (s *server) defineFlags() {
	f, cfg := s.cmd.Flags(), s.Config
	f.StringVar(&cfg.DataDir, "data-dir", cfg.DataDir, "`directory` for the cluster's state; --data-dir \"\" keeps it in memory")
	f.Lookup("data-dir").DefValue = cmp.Or(cfg.DataDir, s.defaultDataDir())
	if cfg.Listener == nil {
		f.StringVar(&cfg.Listen, "listen", cmp.Or(cfg.Listen, "127.0.0.1:6443"), "`address` of the HTTPS API, with port 0 for a free one")
	}
	f.StringSliceVar(&cfg.Hosts, "hosts", cfg.Hosts, "further `names` and addresses for the API's certificate, such as a load balancer's")
	f.DurationVar(&cfg.CertificateLifetime, "certificate-lifetime", cfg.CertificateLifetime, "how long certificates last; 0 means a year")
	f.StringVar(&s.kubeconfig, "kubeconfig", s.Kubeconfig,
		"`file` in which to keep the administrator's kubeconfig current; empty means the file kubeconfig in --data-dir")
	f.StringVar(&s.dashboard, "dashboard", "", "`address` of the read-only web dashboard, such as 127.0.0.1:8080")
	f.Var((*cmdline.ByteSize)(&cfg.StorageQuota), "storage-quota", "limit on the memory for stored data, such as 2Gi, or -1 for none; "+
		"0 means about a quarter of the memory limit")
	f.IntVar(&s.holdVersion, "hold-version", 0, "the newest storage format to use, so that an upgrade can be rolled back; 0 means any")
	f.StringVar(&s.auditLog, "audit-log", "", "`file` to which audit events are appended")
	f.StringVar(&s.auditPolicy, "audit-policy", "", "`file` with an audit policy; without it, requests are recorded without bodies")
	cmdline.Needs(f, "audit-policy", "audit-log")
	cmdline.LaterFlags(s.cmd, func(f *pflag.FlagSet) {
		f.DurationVar(&cfg.EventTTL, "event-ttl", cfg.EventTTL, "how long events are kept, from 1s to 1y; 0 means 1h")
	})
	s.defineMemberFlags(f)
	s.defineBackupFlags(f)
	if s.Gateway != nil {
		cmdline.LaterFlags(s.cmd, s.defineGatewayFlags)
	}
	if len(s.allAgents()) > 0 {
		cmdline.LaterFlags(s.cmd, func(f *pflag.FlagSet) {
			f.Var(agentsTimeout{pools: &cfg.Agents}, "timeout", "how long an agent may be silent before it is lost; 0 means 40s")
		})
	}
}

func (s *server) defineMemberFlags(f *pflag.FlagSet) {
	join := &s.Config.Join
	cmdline.JoinFlags(f, &join.Servers, &join.CAHash, &join.Token)
	f.StringVar(&join.Name, "name", join.Name, "this member's name, with --join; empty means the host name with a random suffix")
	f.StringVar(&join.Address, "advertise-address", join.Address, "`host:port` at which the other members reach this one, as behind NAT")
	for _, name := range []string{"ca-hash", "token", "token-file", "name"} {
		cmdline.Needs(f, name, "join")
	}
	cmdline.Needs(f, "join", "data-dir")
	cmdline.LaterFlags(s.cmd, func(f *pflag.FlagSet) { s.secretFlag(f, &join.Secret) })
}

func (s *server) defineBackupFlags(f *pflag.FlagSet) {
	b := &s.Config.Backups
	f.StringVar(&b.Dir, "backup-dir", b.Dir, "`directory` for scheduled backups")
	f.StringVar(&s.backupURL, "backup-url", "", "`URL` of a storage for scheduled backups, such as s3://BUCKET/PREFIX; "+s.knownSchemes())
	cmdline.Alternatives(f, "backup-dir", "backup-url")
	f.DurationVar(&b.Every, "backup-every", b.Every, "time between backups; 0 means 12h")
	f.IntVar(&b.Keep, "backup-keep", b.Keep, "how many backups to keep; 0 means 5")
	s.passphraseFlag(f, "backup-passphrase-file", &s.passphrase)
	f.BoolVar(&b.RestoreIfEmpty, "restore-if-empty", b.RestoreIfEmpty, "restore the newest backup if --data-dir holds no cluster")
	f.BoolVar(&b.FirstStart, "first-start", b.FirstStart, "with --restore-if-empty, start a new cluster if there is no backup")
	f.StringVar(&s.restore, "restore", "", "`file` or URL of a backup to restore into an empty --data-dir before starting")
	if b.Storage == nil {
		for _, name := range []string{"backup-every", "backup-keep", "restore-if-empty"} {
			cmdline.Needs(f, name, "backup-dir", "backup-url")
		}
		cmdline.Needs(f, "backup-passphrase-file", "backup-dir", "backup-url", "restore")
	}
	cmdline.Needs(f, "first-start", "restore-if-empty")
	cmdline.Needs(f, "restore", "data-dir")
	cmdline.LaterFlags(s.cmd, func(f *pflag.FlagSet) {
		f.BoolVar(&b.IgnoreNewerBackups, "ignore-newer-backups", b.IgnoreNewerBackups,
			"with --restore-if-empty, serve the data in --data-dir although the cluster has since run elsewhere")
		cmdline.Needs(f, "ignore-newer-backups", "restore-if-empty")
		f.BoolVar(&b.Unencrypted, "backup-unencrypted", b.Unencrypted,
			"let --backup-url work without a passphrase; with one, let --restore-if-empty accept a backup that is not encrypted")
		if b.Storage == nil {
			cmdline.Needs(f, "backup-unencrypted", "backup-dir", "backup-url")
		}
	})
}

// passphraseFlag defines the flag for the passphrase of backups. It takes a file, since a value would be visible to every user of
// the machine.
func (p *Program) passphraseFlag(f *pflag.FlagSet, name string, into *string) {
	variable := p.Variable("backup-passphrase")
	*into = cmp.Or(os.Getenv(variable), p.Config.Backups.Passphrase)
	f.Var(cmdline.SecretFile(into), name, "file with the passphrase that encrypts backups; or set "+variable)
}

// complete checks the flags, and applies those that are not bound to the Config.
func (s *server) complete() error {
	f, cfg := s.cmd.Flags(), s.Config
	if f.Changed("listen") {
		if err := checkAddress("listen", cfg.Listen); err != nil {
			return err
		}
	}
	if s.dashboard != "" {
		if err := checkAddress("dashboard", s.dashboard); err != nil {
			return err
		}
	}
	if s.gatewayAddress != "" {
		if err := s.checkGateway("gateway", s.gatewayAddress, serverGatewayPrefix); err != nil {
			return err
		}
	}
	if err := s.completeSecret(); err != nil {
		return err
	}
	if s.restore != "" && len(cfg.Join.Servers) > 0 && cfg.Join.Secret == "" {
		return errors.New("--restore starts a cluster, and --join enters one: restore one control plane, and let the others join it")
	}
	if s.holdVersion < 0 {
		return fmt.Errorf("--hold-version %d: want the number of a storage format, or 0", s.holdVersion)
	}
	if own := cfg.Store; s.holdVersion > 0 {
		cfg.Store = func(c *store.Config) {
			if own != nil {
				own(c)
			}
			c.HoldVersion = s.holdVersion
		}
	}
	backups := &cfg.Backups
	if s.backupURL != "" {
		backups.Dir = ""
	} else if f.Changed("backup-dir") {
		backups.Storage = nil
	}
	if backups.Dir != "" || backups.Storage != nil || s.backupURL != "" {
		backups.Passphrase = s.passphrase
	}
	if backups.Passphrase != strings.TrimSpace(backups.Passphrase) { // trimming it would lock out the existing backups
		fmt.Fprintln(s.cmd.ErrOrStderr(), "Warning: the passphrase of backups begins or ends with white space, which a restore needs too")
	}
	return nil
}

// completeSecret checks the flags of a member that starts from a secret.
func (s *server) completeSecret() error {
	join := &s.Config.Join
	if join.Secret == "" {
		return nil
	}
	if len(join.Servers) == 0 {
		return errors.New("the cluster's secret needs --join, with the URL of each member including this one, and --data-dir")
	}
	if _, err := clustersecret.ParseCredentials(join.Token); err == nil { // for an agent that shares this environment
		join.Token = ""
	}
	return nil
}

func checkAddress(flag, address string) error {
	if _, _, err := net.SplitHostPort(address); err != nil || strings.Contains(address, "/") {
		return fmt.Errorf("--%s %q: want host:port, such as 127.0.0.1:8443 or [::1]:8443", flag, address)
	}
	return nil
}

// agentsTimeout is a flag for the Timeout of all kinds of agents. Without it, each keeps its own.
type agentsTimeout struct{ pools *[]controlplane.Agents }

func (agentsTimeout) Type() string { return "duration" }

func (a agentsTimeout) String() string {
	if pools := *a.pools; len(pools) == 1 && pools[0].Timeout != 0 {
		return pools[0].Timeout.String()
	}
	return "0"
}

func (a agentsTimeout) Set(text string) error {
	timeout, err := time.ParseDuration(text)
	if err != nil || timeout < 0 || timeout%time.Second != 0 {
		return errors.New("want whole seconds, such as 40s or 10m")
	}
	for i := range *a.pools {
		(*a.pools)[i].Timeout = timeout
	}
	return nil
}
