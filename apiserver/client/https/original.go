package https

import (
	"context"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/kubernetes/unknownfields"
	"github.com/keelson-dev/keelson/internal/private"
)

// originalOf returns the object whose unknown fields an update keeps, or nil.
func originalOf(req *client.Request) *unknownfields.Original {
	if original := private.Of(req).Original; req.Verb == client.Update && original.Describes(req.Object) {
		return original
	}
	return nil
}

// readOriginal reads the original of an update as JSON if it is missing. It also does so if the original came as protobuf from a later
// Kubernetes release, with fields that the Go type lacks. If the object has changed meanwhile, the update still has the earlier
// resourceVersion, and fails with a conflict.
func (c *Client) readOriginal(ctx context.Context, req *client.Request) error {
	original := private.Of(req).Original
	if original == nil || req.Verb != client.Update || req.Object == nil {
		return nil
	}
	if original.Describes(req.Object) {
		if !original.Protobuf() {
			return nil
		}
		lost, err := original.LostInProtobuf(req.Kind)
		if err != nil {
			return fmt.Errorf("https: %s %s: %w", req.Verb, req.Kind, err)
		}
		if !lost {
			return nil
		}
	}
	get := &client.Request{Verb: client.Get, Kind: req.Kind, Namespace: req.Namespace, Name: req.Name}
	private.Of(get).Original = original
	m, err := c.encode(get)
	if err != nil {
		return err
	}
	m.header.Set("Accept", mediaJSON)
	if _, err = c.exchange(ctx, get, m); !apierrors.IsForbidden(err) {
		return err
	}
	return nil
}
