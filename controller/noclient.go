package controller

import (
	"context"
	"errors"
	"fmt"

	"github.com/keelson-dev/keelson/apiserver/client"
)

var errNoClient = errors.New("the manager has no client: pass one to NewManager")

// noClient is the client of a manager that was created without one.
type noClient struct{}

func (noClient) Do(context.Context, *client.Request) (*client.Response, error) {
	return nil, errNoClient
}

func (noClient) Watch(context.Context, *client.Request) (client.Watcher, error) {
	return nil, errNoClient
}

func (m *Manager) hasClient() bool {
	_, none := m.client.(noClient)
	return !none
}

// addClientUser runs an informer or a recorder. Without a client it makes Run fail, since its callers cannot return an error.
func (m *Manager) addClientUser(name string, r Runnable) {
	if !m.hasClient() {
		r = RunnableFunc(func(context.Context) error { return fmt.Errorf("%s: %w", name, errNoClient) })
	}
	m.standby.add(r)
}
