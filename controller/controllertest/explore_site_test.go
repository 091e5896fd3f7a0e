package controllertest_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
)

// A site has a ConfigMap with its text and a Secret with the password of its server, which is outside the cluster.
type (
	siteSpec struct {
		Text string `json:"text"`
	}
	siteStatus struct {
		Text    string `json:"text,omitempty"`
		Server  string `json:"server,omitempty"`
		Updated string `json:"updated,omitempty"`
		Starts  int    `json:"starts,omitempty"`
	}
	site = kind.Object[siteSpec, siteStatus]
)

var sites = func() kind.Type[*site] {
	t, err := kind.Define[siteSpec, siteStatus]("example.com/v1", "Site")
	if err != nil {
		panic(err)
	}
	return t
}()

const siteFinalizer = "example.com/server"

type server struct{ Owner, Password string }

// siteController is correct unless bug names a mistake.
type siteController struct {
	t       *controllertest.T
	bug     string
	m       *controller.Manager
	servers map[string]server // by ID
	serial  *int
	counted bool
}

func (c *siteController) add(m *controller.Manager) error {
	c.m = m
	controller.InformerFor(m, kind.ConfigMap)
	sources := []controller.Source{controller.For(sites), controller.Owns(kind.Secret, sites)}
	if c.bug != "no watch" {
		sources = append(sources, controller.Owns(kind.ConfigMap, sites))
	}
	_, err := controller.New(m, "sites", c, controller.Config{Workers: 2}, sources...)
	return err
}

func (c *siteController) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	api := client.For(c.m.Client(), sites)
	s, err := api.Get(ctx, key.Namespace, key.Name)
	if c.bug == "trusts the cache" {
		var ok bool
		if s, ok = controller.InformerFor(c.m, sites).Get(key.Namespace, key.Name); !ok {
			return controller.Result{}, nil
		}
	} else if apierrors.IsNotFound(err) {
		return controller.Result{}, nil
	} else if err != nil {
		return controller.Result{}, err
	}
	s = sites.Copy(s)
	if s.DeletionTimestamp != nil {
		if err := c.finalize(ctx, s); err != nil || c.bug != "goes on" {
			return controller.Result{}, err
		}
		return controller.Result{}, c.syncText(ctx, s)
	}
	if !slices.Contains(s.Finalizers, siteFinalizer) && c.bug != "no finalizer" {
		s.Finalizers = append(s.Finalizers, siteFinalizer)
		if s, err = api.Update(ctx, s); err != nil {
			return controller.Result{}, err
		}
		s = sites.Copy(s)
	}
	before := s.Status
	if err := errors.Join(c.syncServer(ctx, s), c.syncText(ctx, s)); err != nil {
		if c.bug == "panics" {
			panic(err)
		}
		return controller.Result{}, err
	}
	var result controller.Result
	switch s.Status.Text = s.Spec.Text; c.bug {
	case "counts starts":
		if !c.counted {
			c.counted, s.Status.Starts = true, s.Status.Starts+1
		}
	case "hot loop":
		s.Status.Starts++
	case "spins":
		result.RequeueAfter = time.Nanosecond
	case "slow loop":
		s.Status.Starts, result.RequeueAfter = int(time.Now().Unix()/300%2), 5*time.Minute
	}
	if s.Status == before {
		return result, nil
	}
	s.Status.Updated = time.Now().Format(time.RFC3339Nano)
	_, err = api.UpdateStatus(ctx, s)
	return result, err
}

func (c *siteController) finalize(ctx context.Context, s *site) error {
	release := func() error {
		s.Finalizers = slices.DeleteFunc(s.Finalizers, func(f string) bool { return f == siteFinalizer })
		_, err := client.For(c.m.Client(), sites).Update(ctx, s)
		return err
	}
	if c.bug == "releases first" {
		if err := release(); err != nil {
			return err
		}
	}
	id := c.serverOf(s)
	if id == "" && c.bug == "needs the server" {
		return errors.New("no such server")
	}
	if err := c.t.Call("delete server of "+s.Name, func() error { delete(c.servers, id); return nil }); err != nil || c.bug == "releases first" {
		return err
	}
	return release()
}

func (c *siteController) serverOf(s *site) string {
	if c.bug == "remembers in status" {
		return s.Status.Server
	}
	for id, server := range c.servers {
		if server.Owner == s.Name {
			return id
		}
	}
	return ""
}

func (c *siteController) syncServer(ctx context.Context, s *site) error {
	secrets := client.For(c.m.Client(), kind.Secret)
	password := rand.Text()
	secret, err := secrets.Get(ctx, s.Namespace, s.Name)
	if apierrors.IsNotFound(err) {
		secret = &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: s.Namespace, Name: s.Name}, Data: map[string][]byte{"password": []byte(password)}}
		controller.SetOwner(s, secret, sites.Kind())
		secret, err = secrets.Create(ctx, secret)
	}
	if err != nil {
		return err
	}
	s.Status.Server = c.serverOf(s)
	want := server{s.Name, string(secret.Data["password"])}
	if c.bug == "new password" && s.Status.Server == "" {
		want.Password = password
	} else if c.bug == "new password" || c.servers[s.Status.Server] == want {
		return nil
	}
	return c.t.Call("put server of "+s.Name, func() error {
		if s.Status.Server == "" {
			*c.serial++
			s.Status.Server = fmt.Sprint("srv-", *c.serial)
		}
		c.servers[s.Status.Server] = want
		return nil
	})
}

func (c *siteController) syncText(ctx context.Context, s *site) error {
	api := client.For(c.m.Client(), kind.ConfigMap)
	cm, ok := controller.InformerFor(c.m, kind.ConfigMap).Get(s.Namespace, s.Name)
	if ok && cm.Data["text"] == s.Spec.Text && c.bug != "always creates" {
		return nil
	}
	write := api.Update
	if !ok || c.bug == "always creates" {
		cm, write = &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: s.Namespace, Name: s.Name}}, api.Create
	}
	cm = kind.ConfigMap.Copy(cm)
	cm.Data = map[string]string{"text": s.Spec.Text}
	if c.bug != "no owner" {
		controller.SetOwner(s, cm, sites.Kind())
	}
	_, err := write(ctx, cm)
	return err
}

// siteScenario runs the controller with a bug, or none. prepare may declare more.
func siteScenario(bug string, prepare ...func(*controllertest.T, *controllertest.ControlPlane, map[string]server)) func(*controllertest.T) {
	return func(t *controllertest.T) {
		cp := controllertest.New(t, controllertest.Kinds(sites.Kind()))
		servers, serial := map[string]server{}, 0
		t.External("server", func() any { return servers })
		for _, f := range prepare {
			f(t, cp, servers)
		}
		cp.Deploy(func(m *controller.Manager) error {
			return (&siteController{t: t, bug: bug, servers: servers, serial: &serial}).add(m)
		})
		create := func() { cp.Apply(`{apiVersion: example.com/v1, kind: Site, metadata: {name: a}, spec: {text: one}}`) }
		remove := func() { controllertest.Delete(cp, sites, "default", "a") }
		t.Step("create", create)
		t.Step("edit", func() { controllertest.Mutate(cp, sites, "default", "a", func(s *site) { s.Spec.Text = "two" }) })
		t.Step("delete", remove)
		if bug == "trusts the cache" {
			t.Step("create again", create)
			t.Step("delete again", remove)
		}
	}
}
