package cmdline

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/keelson-dev/keelson/internal/telemetry/origin"
	"github.com/keelson-dev/keelson/internal/yamlfile"
)

// Daemon gives a long-running command the flags for a config file and for logging. Before the command's PreRunE, which is the
// application's, it applies the environment and that file, sets *log unless it is set, and calls complete.
func (app *App) Daemon(cmd *cobra.Command, log **zap.Logger, complete func() error) {
	f := cmd.Flags()
	f.String(configFlag, "", "YAML `file` whose keys are the names of these flags")
	logging := &logFlags{level: zap.WarnLevel, format: "text"}
	if app.JSONLogs {
		logging.format = "json"
	}
	if *log == nil {
		logging.define(f)
	}
	cmd.Long += "\n\nFlags can also be set in the environment, as in " + app.Variable("data-dir") + ", and in the file of --config."
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if err := rejectArguments(cmd, args); err != nil {
			return err
		}
		surviveBrokenPipes()
		app.warnOfMistypedVariables(cmd)
		if err := app.applySettings(cmd); err != nil {
			return err
		}
		app.unsetSecrets(cmd)
		if *log == nil {
			*log = logging.logger(cmd)
		}
		return complete()
	}
	additionsOf(cmd).noArgs = cmd.Args
}

type logFlags struct {
	level   zapcore.Level
	format  string
	verbose bool
}

func (l *logFlags) define(f *pflag.FlagSet) {
	f.TextVar(&l.level, "log-level", l.level, "the lowest `level` that is logged: debug, info, warn or error")
	f.Var(Choice(&l.format, []string{"text", "json"}), "log-format", "format of the log")
	f.BoolVarP(&l.verbose, "verbose", "v", false, "the same as --log-level debug")
}

func (l *logFlags) logger(cmd *cobra.Command) *zap.Logger {
	cfg := zap.NewProductionConfig()
	encoder := zapcore.NewJSONEncoder(cfg.EncoderConfig)
	if l.format == "text" {
		cfg.EncoderConfig.EncodeTime = zapcore.ISO8601TimeEncoder
		encoder = zapcore.NewConsoleEncoder(cfg.EncoderConfig)
	}
	if l.verbose {
		l.level = zap.DebugLevel
	}
	out := zapcore.Lock(zapcore.AddSync(cmd.ErrOrStderr()))
	core := zapcore.NewCore(encoder, out, l.level)
	return zap.New(&logCore{
		Core:      zapcore.NewSamplerWithOptions(core, time.Second, cfg.Sampling.Initial, cfg.Sampling.Thereafter),
		deletions: zapcore.NewCore(encoder, out, l.deletionLevel()),
	}, zap.AddCaller())
}

// deletionLevel logs deletions at the default level too, since they are only looked for after the fact.
func (l *logFlags) deletionLevel() zapcore.Level {
	if l.level == zap.WarnLevel {
		return zap.InfoLevel
	}
	return l.level
}

// logCore passes the records of deletions to a core of their own, which does not sample them.
type logCore struct {
	zapcore.Core
	deletions zapcore.Core
}

func (c *logCore) Enabled(level zapcore.Level) bool { return c.deletions.Enabled(level) }

func (c *logCore) With(fields []zapcore.Field) zapcore.Core {
	return &logCore{c.Core.With(fields), c.deletions.With(fields)}
}

func (c *logCore) Check(entry zapcore.Entry, checked *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if entry.LoggerName == origin.DeletionLogger {
		return c.deletions.Check(entry, checked)
	}
	return c.Core.Check(entry, checked)
}

// JoinFlags defines the flags with which a member, an agent or a node joins.
func JoinFlags(f *pflag.FlagSet, servers *[]string, caHash, token *string) {
	f.StringSliceVar(servers, "join", *servers, "`URLs` of control planes, separated by commas")
	f.StringVar(caHash, "ca-hash", *caHash, "`hash` of the cluster's CA")
	SecretFlags(f, token, "token", "`token` to join with, which only the first start needs")
}

// secretFile is a flag that reads a value from a file.
type secretFile struct {
	path string
	into *string
}

// SecretFile returns a flag that reads a value from a file.
func SecretFile(into *string) pflag.Value { return &secretFile{into: into} }

func (s *secretFile) String() string { return s.path }
func (s *secretFile) Type() string   { return "file" }

func (s *secretFile) Set(path string) error {
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if data, err = yamlfile.Text(data); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	s.path, *s.into = path, strings.TrimRight(string(data), "\n")
	if strings.TrimSpace(*s.into) == "" {
		return fmt.Errorf("%s is empty", path)
	}
	return nil
}

// NotifyReady tells systemd that a service of Type=notify is ready and, when ctx is canceled, that it is stopping. See sd_notify(3).
func NotifyReady(ctx context.Context, log *zap.Logger) (release func()) {
	notifySystemd("READY=1", log)
	notifyStopping := sync.OnceFunc(func() { notifySystemd("STOPPING=1", log) })
	stop := context.AfterFunc(ctx, notifyStopping)
	return func() {
		stop()
		if ctx.Err() != nil { // the caller may have seen the cancellation first
			notifyStopping()
		}
	}
}

func notifySystemd(state string, log *zap.Logger) {
	socket := os.Getenv("NOTIFY_SOCKET")
	if socket == "" {
		return
	}
	conn, err := net.Dial("unixgram", socket)
	if err == nil {
		_, err = conn.Write([]byte(state))
		err = errors.Join(err, conn.Close())
	}
	if err != nil {
		log.Warn("cannot notify systemd", zap.String("state", state), zap.Error(err))
	}
}
