package plugins

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"

	"github.com/keelson-dev/keelson/kubelet/internal/unixsocket"
)

type namedPlugin struct {
	registration.UnimplementedRegistrationServer
	name string
}

func (p namedPlugin) GetInfo(context.Context, *registration.InfoRequest) (*registration.PluginInfo, error) {
	return &registration.PluginInfo{Type: registration.CSIPlugin, Name: p.name}, nil
}

func (namedPlugin) NotifyRegistrationStatus(
	context.Context, *registration.RegistrationStatus,
) (*registration.RegistrationStatusResponse, error) {
	return &registration.RegistrationStatusResponse{}, nil
}

func TestAPluginLeavesWhenItsSocketIsReplaced(t *testing.T) {
	w := NewWatcher(t.TempDir(), zap.NewNop())
	var events []string
	w.Handle(registration.CSIPlugin, Handler{
		Register: func(_ context.Context, p Plugin) error {
			if p.Name == "invalid" {
				return errors.New("rejected")
			}
			events = append(events, "register "+p.Name)
			return nil
		},
		Leave: func(name string) { events = append(events, "leave "+name) },
	})

	socket := filepath.Join(w.Dir(), "plugin.sock")
	for i, name := range []string{"a", "a", "b", "invalid"} {
		server := grpc.NewServer()
		registration.RegisterRegistrationServer(server, namedPlugin{name: name})
		stop, err := unixsocket.Serve(server, socket)
		require.NoError(t, err)
		require.NoError(t, os.Chtimes(socket, time.Time{}, time.Unix(int64(i+1), 0)))
		require.NoError(t, w.Scan(t.Context()))
		stop()
	}
	require.Equal(t, []string{"register a", "register a", "register b", "leave a", "leave b"}, events)
}
