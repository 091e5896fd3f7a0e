package plugins

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"

	"github.com/keelson-dev/keelson/kubelet/internal/unixsocket"
)

// registerTimeout bounds the registration of one socket.
const registerTimeout = 10 * time.Second

// Plugin describes a plugin that requests registration.
type Plugin struct {
	Name     string
	Endpoint string   // path of the socket that serves the plugin's services
	Versions []string // service versions that the plugin reports as supported
}

// Handler receives the registrations and deregistrations of one plugin type.
type Handler struct {
	// Register accepts a plugin, or rejects it by returning an error. The error is reported to the plugin, and the next
	// scan retries the registration. Register may be called again for the same name with a different socket.
	Register func(ctx context.Context, p Plugin) error

	// Leave deregisters a plugin whose last socket is gone.
	Leave func(name string)
}

// Watcher tracks the plugin sockets in a directory. Create one with [NewWatcher].
type Watcher struct {
	dir      string
	log      *zap.Logger
	handlers map[string]Handler

	turn    chan struct{} // holds a token while no scan is running
	sockets map[string]*socket
}

// socket is a file in the directory.
type socket struct {
	modified     time.Time
	kind, plugin string // empty if no handler has accepted it
	failed       string // the last error, which is logged once
}

// NewWatcher returns a Watcher for dir, which need not exist. The directory is read only when Scan is called.
func NewWatcher(dir string, log *zap.Logger) *Watcher {
	w := &Watcher{dir: dir, log: log, handlers: map[string]Handler{}, turn: make(chan struct{}, 1), sockets: map[string]*socket{}}
	w.turn <- struct{}{}
	return w
}

// Dir returns the directory that holds the plugin sockets.
func (w *Watcher) Dir() string { return w.dir }

// Handle sets the handler for a plugin type, such as DRAPlugin.
func (w *Watcher) Handle(kind string, h Handler) { w.handlers[kind] = h }

// Scan registers the plugins of new sockets and deregisters the plugins whose sockets are gone. A socket that does not
// respond is retried by the next scan.
func (w *Watcher) Scan(ctx context.Context) error {
	// Scans take turns. Unlike a mutex, the channel lets a caller give up while another scan waits for a slow plugin.
	select {
	case <-w.turn:
		defer func() { w.turn <- struct{}{} }()
	case <-ctx.Done():
		return ctx.Err()
	}

	files, err := os.ReadDir(w.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("plugins: %w", err)
	}

	// New sockets are registered before old ones are dropped, so that a plugin that moves to another socket stays registered.
	before, present := w.registered(), map[string]bool{}
	for _, f := range files {
		info, err := f.Info()
		if err != nil || info.Mode()&fs.ModeSocket == 0 || strings.HasPrefix(f.Name(), ".") {
			continue
		}
		present[f.Name()] = true

		// A plugin that restarts recreates its socket under the same name, which only the modification time shows.
		known := w.sockets[f.Name()]
		if known != nil && known.failed == "" && known.modified.Equal(info.ModTime()) {
			continue
		}
		now := &socket{modified: info.ModTime()}
		if now.kind, now.plugin, err = w.register(ctx, filepath.Join(w.dir, f.Name())); err != nil {
			now.failed = err.Error()
			if known == nil || known.failed != now.failed {
				w.log.Warn("registering a plugin failed", zap.String("socket", f.Name()), zap.Error(err))
			}
		}
		w.sockets[f.Name()] = now
	}

	maps.DeleteFunc(w.sockets, func(name string, _ *socket) bool { return !present[name] })

	// A plugin leaves with its last socket, whether that was removed or replaced.
	after := w.registered()
	for p := range before {
		if !after[p] {
			w.handlers[p.kind].Leave(p.name)
			w.log.Info("a plugin has left", zap.String("type", p.kind), zap.String("plugin", p.name))
		}
	}
	return nil
}

type pluginID struct{ kind, name string }

// registered returns the plugins that have at least one socket.
func (w *Watcher) registered() map[pluginID]bool {
	plugins := map[pluginID]bool{}
	for _, s := range w.sockets {
		if s.plugin != "" {
			plugins[pluginID{s.kind, s.plugin}] = true
		}
	}
	return plugins
}

// register queries the plugin behind a socket, and reports the result of the registration to it.
func (w *Watcher) register(ctx context.Context, path string) (kind, name string, err error) {
	ctx, cancel := context.WithTimeout(ctx, registerTimeout)
	defer cancel()
	conn, err := Dial(path)
	if err != nil {
		return "", "", err
	}
	defer conn.Close()
	c := registration.NewRegistrationClient(conn)
	info, err := c.GetInfo(ctx, &registration.InfoRequest{})
	if err != nil {
		return "", "", err
	}
	h, ok := w.handlers[info.Type]
	if !ok {
		return "", "", nil
	}
	p := Plugin{Name: info.Name, Endpoint: cmp.Or(info.Endpoint, path), Versions: info.SupportedVersions}
	if err := h.Register(ctx, p); err != nil {
		_, told := c.NotifyRegistrationStatus(ctx, &registration.RegistrationStatus{Error: err.Error()})
		return "", "", errors.Join(err, told)
	}
	if _, err := c.NotifyRegistrationStatus(ctx, &registration.RegistrationStatus{PluginRegistered: true}); err != nil {
		h.Leave(p.Name)
		return "", "", err
	}
	w.log.Info("a plugin has registered", zap.String("type", info.Type), zap.String("plugin", info.Name))
	return info.Type, info.Name, nil
}

// Dial returns a gRPC client for the plugin socket at path. The connection is established on first use.
func Dial(path string) (*grpc.ClientConn, error) {
	return unixsocket.Dial(path)
}
