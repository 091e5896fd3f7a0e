package client

import (
	"context"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// GetReadable gets an object on behalf of a caller that will recreate it if it is missing. It returns nil, nil if the
// object does not exist. If the server cannot read the stored object, GetReadable deletes it (see [IgnoreReadError])
// and treats it as missing.
func GetReadable(ctx context.Context, c Client, k *kind.Kind, namespace, name string) (kind.Instance, error) {
	r := Request{Verb: Get, Kind: k, Namespace: namespace, Name: name}
	resp, err := c.Do(ctx, &r)
	if apierrors.IsInternalError(err) {
		r.Verb = Delete
		IgnoreReadError()(&r)
		_, err = c.Do(ctx, &r)
		resp = nil
	}
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	if err != nil || resp == nil {
		return nil, err
	}
	return resp.Object, nil
}
