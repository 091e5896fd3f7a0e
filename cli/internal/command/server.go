package command

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/cli/internal/cmdline"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/storageversion"
	"github.com/keelson-dev/keelson/internal/wording"
)

// server is the server command, with the flags that are not fields of the Config.
type server struct {
	*Program
	cmd *cobra.Command

	kubeconfig, dashboard string
	backupURL, restore    string
	passphrase            string
	auditLog, auditPolicy string
	holdVersion           int
	gatewayAddress        string

	gatewayServer *gateway.Server // nil unless this member serves the gateway
}

func (p *Program) serverCommand() *cobra.Command {
	s := &server{Program: p}
	s.cmd = &cobra.Command{
		Use:   "server",
		Short: "Run a control plane",
		Long:  fmt.Sprintf("Run a control plane until SIGINT or SIGTERM. \"%s help\" lists the commands that operate it.", p.Name),
		Example: p.example(
			"$0 server --data-dir ./data --listen 0.0.0.0:6443 --hosts api.example.com --backup-dir /mnt/backups",
			"",
			`# Run one of three members, with the output of "token secret" in a file. All get the same flags.`,
			"$0 server --data-dir ./data --listen :6443 --join https://a:6443,https://b:6443,https://c:6443 --cluster-secret-file ./secret",
			"",
			`# Add a member, with the output of "token create member" in a file.`,
			"$0 server --data-dir ./data --listen 0.0.0.0:6443 --join https://10.0.0.1:6443 --ca-hash sha256:... --token-file ./token"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, stop := cmdline.WithSignals(wording.WithFlags(cmd.Context()))
			defer stop()
			defer cmdline.SurviveHangups(p.Config.Logger)()
			return s.run(ctx)
		},
	}
	s.defineFlags()
	p.Daemon(s.cmd, &p.Config.Logger, s.complete)
	return s.cmd
}

func (s *server) run(ctx context.Context) (err error) {
	debug.SetMemoryLimit(controlplane.SoftMemoryLimit())
	// Only now, since the application's PreRunE may have its own default.
	usesDefaultDir := s.Config.DataDir == "" && !s.cmd.Flags().Changed("data-dir")
	if usesDefaultDir {
		s.Config.DataDir = s.defaultDataDir()
	}
	if s.backupURL != "" {
		if err := s.checkBackupEncryption(); err != nil {
			return err
		}
		if s.Config.Backups.Storage, err = s.openStorage(ctx, s.backupURL); err != nil {
			return fmt.Errorf("--backup-url: %w", err)
		}
	}
	if s.auditLog != "" {
		file, err := s.openAuditLog()
		if err != nil {
			return err
		}
		defer file.Close()
	}
	var dashboardToken string
	if s.dashboard != "" {
		dashboardToken = s.addDashboardUser()
	}
	plane, err := s.NewPlane()
	if err != nil {
		return err
	}
	runPlane, err := s.withGateway(plane)
	if err != nil {
		return err
	}
	if usesDefaultDir {
		if err := files.MkdirAll(s.Config.DataDir, 0o700); err != nil {
			return fmt.Errorf(`%w: set --data-dir or %s to a directory for the cluster's data, or pass --data-dir "" to keep it in memory`,
				err, s.Variable("data-dir"))
		}
	}
	if s.restore != "" {
		info, err := s.restoreBackup(ctx, s.cmd, s.restore, s.passphrase)
		if err != nil {
			return fmt.Errorf("--restore: %w", err)
		}
		fmt.Fprintf(s.notes(), "restored %d keys, up to revision %d; omit --restore at the next start\n", info.Keys, info.Revision)
	}
	if s.dashboard != "" {
		stop, err := s.serveDashboard(plane, dashboardToken)
		if err != nil {
			return fmt.Errorf("--dashboard: %w", err)
		}
		defer stop()
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var running sync.WaitGroup
	var runErr error
	running.Go(func() {
		defer cancel()
		runErr = runPlane(ctx)
	})
	if err = s.accompany(ctx, plane); ctx.Err() != nil {
		err = nil // the stop interrupted it
	}
	cancel()
	running.Wait()
	return errors.Join(runErr, err)
}

// defaultDataDir is relative to the working directory. The name of a mounted command has several words.
func (p *Program) defaultDataDir() string { return strings.Join(strings.Fields(p.Name), "-") + "-data" }

// checkBackupEncryption rejects a --backup-url that would get Secrets in clear, before its storage is contacted.
func (s *server) checkBackupEncryption() error {
	scheme, _, _ := strings.Cut(s.backupURL, "://")
	isRemote := scheme != "file" && s.BackupStorages[scheme] != nil
	if b := s.Config.Backups; isRemote && b.Passphrase == "" && !b.Unencrypted {
		return usagef("--backup-url needs a passphrase, because a backup holds every Secret and the key of the CA: "+
			"set --backup-passphrase-file or %s, or pass --backup-unencrypted", s.Variable("backup-passphrase"))
	}
	if b := s.Config.Backups; b.Unencrypted && b.Passphrase != "" && !b.RestoreIfEmpty {
		return usagef("a passphrase for backups and --backup-unencrypted are both set: set only one of them")
	}
	return nil
}

func (s *server) openAuditLog() (*os.File, error) {
	cfg := audit.Config{Logger: s.Config.Logger}
	if own := s.Config.Audit; own != nil {
		cfg = *own
	}
	if s.auditPolicy != "" {
		data, err := os.ReadFile(s.auditPolicy)
		if err == nil {
			cfg.Policy, err = audit.ReadPolicy(data)
		}
		if err != nil {
			return nil, fmt.Errorf("--audit-policy: %w", err)
		}
	}
	if dir := s.Config.DataDir; dir != "" { // the log may be in it
		if err := files.MkdirAll(dir, 0o700); err != nil {
			return nil, fmt.Errorf("--data-dir: %w", err)
		}
	}
	file, err := files.OpenFile(s.auditLog, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("--audit-log: %w", err)
	}
	cfg.Writer = file
	s.Config.Audit = &cfg
	return file, nil
}

// accompany announces the control plane once it is ready, and keeps the kubeconfig current until ctx is canceled.
func (s *server) accompany(ctx context.Context, plane Plane) error {
	if plane.Ready(ctx) != nil {
		<-ctx.Done() // Run reports why
		return nil
	}
	log := s.Config.Logger
	file := &kubeconfigFile{path: s.kubeconfigPath(), plane: plane}
	err := file.update(ctx)
	if dir := s.Config.DataDir; files.Unwritable(err) && dir != "" && !s.cmd.Flags().Changed("kubeconfig") {
		file.path = kubeconfigIn(dir) // App.Kubeconfig is in the working directory, which a container may have read-only
		err = file.update(ctx)
	}
	// The API stays up if the file was not asked for, or if the disk is full, which the API can be used to fix.
	if err != nil && s.kubeconfig != "" && !errors.Is(err, syscall.ENOSPC) {
		return fmt.Errorf("--kubeconfig: %w", err)
	}

	// systemd is notified after App.Started, or as soon as a migration in it waits for the other members.
	var notified sync.Once
	release := func() {}
	notifyReady := func() {
		notified.Do(func() {
			if s.awaitGateway(ctx) { // otherwise Run reports why
				release = cmdline.NotifyReady(ctx, log)
			}
		})
	}
	defer func() {
		notified.Do(func() {}) // the migration may be in another goroutine
		release()
	}()
	if err := s.announce(storageversion.OnWait(ctx, notifyReady), plane, file); err != nil {
		return err
	}
	notifyReady()

	for rungroup.Sleep(ctx, 2*time.Second) {
		if err := file.update(ctx); err != nil && ctx.Err() == nil {
			log.Error("cannot update the kubeconfig", zap.String("file", file.path), zap.Error(err))
		}
	}
	return nil
}

func (s *server) kubeconfigPath() string {
	if s.kubeconfig != "" || s.cmd.Flags().Changed("kubeconfig") || s.Config.DataDir == "" {
		return s.kubeconfig
	}
	return kubeconfigIn(s.Config.DataDir)
}

// notes returns the stream to which the server prints usage hints. Without pods, standard output has only the lines about joining.
func (s *server) notes() io.Writer {
	if s.Pods {
		return s.cmd.OutOrStdout()
	}
	return s.cmd.ErrOrStderr()
}

// announce prints how to use the control plane, and starts the application.
func (s *server) announce(ctx context.Context, plane Plane, kubeconfig *kubeconfigFile) error {
	notes, resource := s.notes(), "namespaces"
	if s.Pods {
		resource = "nodes"
	} else if agents := s.allAgents(); len(agents) > 0 {
		resource = agents[0].Kind.Plural
	}
	fmt.Fprintf(notes, "the API is at %s\n", plane.URL())
	fmt.Fprintf(notes, "the data is in %s\n", cmp.Or(s.Config.DataDir, "memory, and is lost when the server stops"))
	if err := s.inviteAgents(ctx, plane); err != nil && ctx.Err() == nil {
		s.Config.Logger.Error("cannot create a token for agents", zap.Error(err))
	}
	if s.Started != nil {
		if err := s.Started(ctx, plane); err != nil {
			return err
		}
	}
	if kubeconfig.written != nil {
		fmt.Fprintf(notes, "kubectl --kubeconfig %s get %s\n", kubeconfig.path, resource)
	}
	return nil
}

// inviteAgents prints how the program's agent joins. Only a terminal gets a token, since any other output may be kept in a log.
func (s *server) inviteAgents(ctx context.Context, plane Plane) error {
	if s.Agent == nil {
		return nil
	}
	out, agent, variable := s.cmd.OutOrStdout(), s.commands.Agent, s.Variable("token")
	if s.Config.Join.Secret != "" {
		fmt.Fprintf(out, "%ss join with the same --join, and the output of \"%s token credential\" in %s\n", agent.Name(), s.Name, variable)
		return nil
	}
	if !isTerminalFile(out) {
		fmt.Fprintf(out, "%ss join with the output of \"%s token create agent\" in %s\n", agent.Name(), s.Name, variable)
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second) // a webhook may not respond
	defer cancel()
	servers, serversErr := plane.Servers(ctx)
	hash, hashErr := plane.CAHash(ctx)
	token, tokenErr := plane.AgentToken(ctx, s.Agent.Kind, time.Hour)
	if err := cmp.Or(serversErr, hashErr, tokenErr); err != nil {
		return err
	}
	fmt.Fprintf(out, "%ss join with: %s=%s %s --join %s --ca-hash %s\n",
		agent.Name(), variable, token, agent.CommandPath(), strings.Join(servers, ","), hash)
	return nil
}

func joinFlagsLine(servers []string, caHash, token string) string {
	return fmt.Sprintf("--join %s --ca-hash %s --token %s", strings.Join(servers, ","), caHash, token)
}

// kubeconfigFile is the administrator's kubeconfig on disk.
type kubeconfigFile struct {
	path    string // empty means none
	plane   Plane
	written []byte // the certificates in the file
}

// update writes the file if its certificate was renewed or revoked, or the CA was rotated.
func (k *kubeconfigFile) update(ctx context.Context) error {
	if k.path == "" {
		return nil
	}
	kubeconfig, err := k.plane.Kubeconfig(ctx)
	if errors.Is(err, controlplane.ErrStopped) {
		return nil
	}
	current := slices.Concat(kubeconfig.CAData, kubeconfig.CertData)
	if err != nil || bytes.Equal(current, k.written) {
		return err
	}
	if err := k.checkUnused(ctx, kubeconfig); err != nil {
		return err
	}
	if err := kubeconfig.Write(k.path); err != nil {
		return err
	}
	k.written = current
	return nil
}

// checkUnused rejects a file through which commands reach another cluster on this machine, since they would silently turn to this one.
func (k *kubeconfigFile) checkUnused(ctx context.Context, own https.Kubeconfig) error {
	if info, _ := files.StatOutput(k.path); k.written != nil || info == nil { // Write reports the error
		return nil
	}
	current, _ := https.LoadKubeconfig(k.path) // Write judges a file that cannot be loaded
	server, err := url.Parse(current.Server)
	isOwn := current.Server == own.Server || bytes.Contains(own.CAData, current.CAData)
	isLocal := err == nil && (server.Hostname() == "localhost" || net.ParseIP(server.Hostname()).IsLoopback())
	if isOwn || !isLocal || strings.HasSuffix(own.Server, ":"+server.Port()) {
		return nil
	}
	if conn, err := (&net.Dialer{Timeout: time.Second}).DialContext(ctx, "tcp", server.Host); err == nil {
		_ = conn.Close()
		return fmt.Errorf("the file %s is left unchanged, because it is for another cluster, which runs at %s: name another file",
			k.path, current.Server)
	}
	return nil
}
