package clienttest_test

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/clienttest"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/store"
)

// flawed is a client with one flaw: it ignores a part of a request, or loses a part of a response.
type flawed struct {
	client.Client
	flaw string
}

// drop zeroes a value if the client's flaw has that name.
func drop[T any](f flawed, name string, value *T) {
	if f.flaw == name {
		*value = *new(T)
	}
}

func (f flawed) Do(ctx context.Context, given *client.Request) (*client.Response, error) {
	req := *given
	drop(f, "Subresource", &req.Subresource)
	drop(f, "DryRun", &req.DryRun)
	drop(f, "FieldManager", &req.FieldManager)
	drop(f, "Force", &req.Force)
	drop(f, "LabelSelector", &req.List.LabelSelector)
	drop(f, "FieldSelector", &req.List.FieldSelector)
	drop(f, "Limit", &req.List.Limit)
	drop(f, "Preconditions", &req.Delete.Preconditions)
	drop(f, "PropagationPolicy", &req.Delete.PropagationPolicy)
	drop(f, "DryRun of "+string(req.Verb), &req.DryRun)
	drop(f, "FieldValidation", &req.FieldValidation)
	if req.Verb == client.List {
		drop(f, "Namespace of list", &req.Namespace)
	}
	if f.flaw == "ResourceVersion of list" {
		req.List.ResourceVersion, req.List.ResourceVersionMatch = "", ""
	}
	if f.flaw == "context" {
		ctx = context.WithoutCancel(ctx)
	}

	res, err := f.Client.Do(ctx, &req)
	if err != nil {
		if f.flaw == "status of an error" {
			err = errors.New(err.Error())
		}
		return nil, err
	}
	drop(f, "Revision", &res.Revision)
	drop(f, "Continue", &res.Continue)
	drop(f, "Created", &res.Created)
	drop(f, "Deleted", &res.Deleted)
	return res, nil
}

func (f flawed) Watch(ctx context.Context, given *client.Request) (client.Watcher, error) {
	req := *given
	drop(f, "LabelSelector of watch", &req.List.LabelSelector)
	drop(f, "FieldSelector of watch", &req.List.FieldSelector)
	drop(f, "Namespace of watch", &req.Namespace)
	if req.List.SendInitialEvents == nil {
		drop(f, "ResourceVersion of watch", &req.List.ResourceVersion)
	}
	return f.Client.Watch(ctx, &req)
}

func suite(flaw string) func(*testing.T) {
	return func(t *testing.T) {
		st, err := store.Open(t.Context(), store.Config{})
		require.NoError(t, err)
		defer func() { require.NoError(t, st.Close()) }()
		server, err := apiserver.New(st, apiserver.Config{Kinds: builtin.Kinds()})
		require.NoError(t, err)

		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- server.Run(ctx) }()
		defer func() {
			cancel()
			require.NoError(t, <-ended)
		}()
		clienttest.Run(t, func(*testing.T) client.Client { return flawed{Client: server.Client(authn.System("test")), flaw: flaw} })
	}
}

func TestSuitePassesAWrapper(t *testing.T) { suite("")(t) }

func TestSuiteCatchesWhatAClientDrops(t *testing.T) {
	for _, flaw := range []string{
		"Subresource", "DryRun", "DryRun of update", "DryRun of deletecollection", "FieldManager", "FieldValidation", "Force",
		"LabelSelector", "FieldSelector", "Limit", "Namespace of list", "ResourceVersion of list", "Preconditions", "PropagationPolicy",
		"context", "status of an error", "Revision", "Continue", "Created", "Deleted",
		"LabelSelector of watch", "FieldSelector of watch", "Namespace of watch", "ResourceVersion of watch",
	} {
		t.Run(flaw, func(t *testing.T) {
			testenv.MustFail(t, suite(flaw))
		})
	}
}
