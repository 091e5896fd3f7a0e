package command

import (
	"context"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/internal/collection/syncmap"
)

// warningClient prints the server's warnings. It does not repeat one for a read, since commands poll.
type warningClient struct {
	*https.Client
	note    func(format string, args ...any)
	printed syncmap.Map
}

// Do implements client.Client.
func (c *warningClient) Do(ctx context.Context, req *client.Request) (*client.Response, error) {
	resp, err := c.Client.Do(ctx, req)
	if err != nil {
		return nil, err
	}
	c.warn(req, resp)
	return resp, nil
}

// Transact implements client.Transactor.
func (c *warningClient) Transact(ctx context.Context, reqs ...*client.Request) ([]*client.Response, error) {
	responses, err := c.Client.Transact(ctx, reqs...)
	if err != nil {
		return nil, err
	}
	for i, resp := range responses {
		c.warn(reqs[i], resp)
	}
	return responses, nil
}

func (c *warningClient) warn(req *client.Request, resp *client.Response) {
	reads := req.Verb == client.Get || req.Verb == client.List
	for _, warning := range resp.Warnings {
		if _, repeated := c.printed.LoadOrStore(warning, true); !repeated || !reads {
			c.note("Warning: %s", warning)
		}
	}
}
