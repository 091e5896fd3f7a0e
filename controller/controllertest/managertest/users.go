package managertest

import (
	"crypto/rand"
	"errors"
	"net/http"
	"reflect"
	"slices"
	"strings"

	"k8s.io/client-go/rest"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/internal/collection/syncmap"
)

// envtestServer is the part of envtest's APIServer from which the types in its interface Authn are inferred.
type envtestServer[User, Arguments any] interface {
	Configure() Arguments
	AddUser(user User, base *rest.Config) (*rest.Config, error)
}

// AllowUsers makes an environment's AddUser work. Call it after each [Suite.Attach], with that environment's API server:
//
//	Expect(keelson.AllowUsers(testEnv.ControlPlane.GetAPIServer())).To(Succeed())
//
// A user's Config reaches the cluster. Its KubeConfig and Kubectl cannot, since the cluster has no socket.
func (s *Suite) AllowUsers[Server envtestServer[User, Arguments], User, Arguments any](server Server) error {
	env := s.latest()
	if env == nil || !env.field("ControlPlane.APIServer").Equal(reflect.ValueOf(server)) {
		return errors.New("managertest: Suite.AllowUsers: want the API server of the environment that was last passed to Suite.Attach")
	}
	return setFields(env.field("ControlPlane.APIServer.SecureServing"), map[string]any{
		"Authn": envtestAuthn[User, Arguments]{env: env}, "CA": env.cp.Test.CAData, "Address": apiHost, "Port": "443",
	})
}

// envtestAuthn implements envtest's Authn with tokens, which do not expire when a test skips time.
type envtestAuthn[User, Arguments any] struct{ env *environment }

func (envtestAuthn[User, Arguments]) Configure(string, Arguments) error { return nil }
func (envtestAuthn[User, Arguments]) Start() error                      { return nil }
func (envtestAuthn[User, Arguments]) Stop() error                       { return nil }

func (a envtestAuthn[User, Arguments]) AddUser(user User, base *rest.Config) (*rest.Config, error) {
	fields, admin := reflect.ValueOf(user), a.env.cp.Test
	groups, _ := reflect.TypeAssert[[]string](fields.FieldByName("Groups"))
	groups = slices.Clone(groups)
	if !slices.Contains(groups, authn.GroupAuthenticated) {
		groups = append(groups, authn.GroupAuthenticated)
	}

	cfg := rest.CopyConfig(base) // often the administrator's, whose credentials must not remain
	cfg.TLSClientConfig, cfg.BearerTokenFile = admin.TLSClientConfig, ""
	cfg.BearerToken = a.env.users.add(authn.User{Name: fields.FieldByName("Name").String(), Groups: groups})
	cfg.Dial, cfg.Proxy = admin.Dial, admin.Proxy
	if cfg.WrapTransport == nil {
		cfg.WrapTransport = admin.WrapTransport
	}
	return cfg, nil
}

// users authenticates the users that an environment has added.
type users struct {
	byToken syncmap.Map // authn.User
}

func (u *users) add(user authn.User) (token string) {
	token = rand.Text()
	u.byToken.Store(token, user)
	return token
}

// Authenticate implements authn.Authenticator.
func (u *users) Authenticate(r *http.Request) (authn.User, bool, error) {
	found, _ := u.byToken.Load(strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "))
	user, ok := found.(authn.User)
	return user, ok, nil
}
