package managertest

import (
	"context"
	"fmt"
	"regexp"
	"strconv"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// eventNamer keeps the Events of one virtual instant apart. client-go names an Event after its object and the time in nanoseconds, and
// drops it if the name is taken. Virtual time stands still while a controller works, so such an Event is named a nanosecond later.
type eventNamer struct{ client.Client }

var eventName = regexp.MustCompile(`^(.+)\.([0-9a-f]{16})$`)

// withDistinctEvents is a keelson.Config.WrapClient. The server's clients are Viewers and Streamers.
func withDistinctEvents(_ authn.User, c client.Client) client.Client {
	return struct {
		eventNamer
		client.Viewer
		client.Streamer
	}{eventNamer: eventNamer{Client: c}, Viewer: c.(client.Viewer), Streamer: c.(client.Streamer)}
}

func (c eventNamer) Do(ctx context.Context, req *client.Request) (*client.Response, error) {
	if req.Verb != client.Create || req.Kind.Name != kind.Event.Kind().Name || req.Object == nil {
		return c.Client.Do(ctx, req)
	}
	parts := eventName.FindStringSubmatch(req.Object.GetName())
	if parts == nil {
		return c.Client.Do(ctx, req)
	}

	attempt := *req
	attempt.Again = nil // the server then leaves the object to us
	nanoseconds, _ := strconv.ParseUint(parts[2], 16, 64)
	for ; ; nanoseconds++ {
		attempt.Object.SetName(fmt.Sprintf("%s.%016x", parts[1], nanoseconds))
		if response, err := c.Client.Do(ctx, &attempt); !apierrors.IsAlreadyExists(err) {
			return response, err
		}
	}
}
