package definitions

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions"
	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/install"
	v1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/apiextensions-apiserver/pkg/registry/customresourcedefinition"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/compat/cluster"
)

const path = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"

var scheme = func() *runtime.Scheme {
	s := runtime.NewScheme()
	install.Install(s)
	return s
}()

// upstream returns kube-apiserver's validation errors for a new CRD, which is given in JSON.
func upstream(t *testing.T, data []byte) []string {
	t.Helper()
	given, want := &v1.CustomResourceDefinition{}, &apiextensions.CustomResourceDefinition{}
	require.NoError(t, json.Unmarshal(data, given))
	scheme.Default(given)
	require.NoError(t, scheme.Convert(given, want, nil))
	strategy := customresourcedefinition.NewStrategy(scheme)
	strategy.PrepareForCreate(context.Background(), want)
	errs := strategy.Validate(context.Background(), want)
	if len(errs) == 0 {
		return nil
	}
	return causes(apierrors.NewInvalid(apiextensions.Kind("CustomResourceDefinition"), want.Name, errs).ErrStatus)
}

// causes returns the causes of a response, in order.
func causes(s metav1.Status) []string {
	if s.Details == nil {
		return []string{s.Message}
	}
	var out []string
	for _, c := range s.Details.Causes {
		out = append(out, c.Field+": "+c.Message)
	}
	slices.Sort(out)
	return out
}

// server is Keelson's API.
type server struct {
	client *http.Client
	base   string
}

func start(t *testing.T) server {
	c := cluster.Start(t, keelson.Config{Without: keelson.Controllers | keelson.Scheduler})
	config, err := clientcmd.BuildConfigFromFlags("", c.Kubeconfig)
	require.NoError(t, err)
	client, err := rest.HTTPClientFor(config)
	require.NoError(t, err)
	t.Cleanup(client.CloseIdleConnections)
	return server{client, config.Host}
}

// create sends an object in JSON, and returns its validation errors.
func (s server) create(t *testing.T, path string, data []byte) []string {
	t.Helper()
	_, wrong := s.post(t, path, data)
	return wrong
}

// post sends an object in JSON, and returns the resulting object or its validation errors.
func (s server) post(t *testing.T, path string, data []byte) (map[string]any, []string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, s.base+path, bytes.NewReader(data))
	require.NoError(t, err)
	req.Header.Set("Content-Type", "application/json")
	resp, err := s.client.Do(req)
	require.NoError(t, err)
	defer func() { require.NoError(t, resp.Body.Close()) }()
	answer := json.NewDecoder(resp.Body)
	if resp.StatusCode == http.StatusCreated {
		var out map[string]any
		require.NoError(t, answer.Decode(&out))
		return out, nil
	}
	var status metav1.Status
	require.NoError(t, answer.Decode(&status))
	return nil, causes(status)
}
