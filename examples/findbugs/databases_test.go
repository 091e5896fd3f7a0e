package findbugs

import (
	"flag"
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
)

var buggy = flag.Bool("buggy", false, "explore the first version of the controller")

func TestDatabases(t *testing.T) { controllertest.Explore(t, scenario(*buggy)) }

// TestReport checks that report.txt matches Explore's report about the first version.
func TestReport(t *testing.T) {
	want, err := os.ReadFile("report.txt")
	require.NoError(t, err)
	findings := controllertest.Explorer{}.Search(t, scenario(true)).Findings
	require.NotEmpty(t, findings)
	require.Equal(t, string(want), findings[0].String())
}

func scenario(buggy bool) func(*controllertest.T) {
	return func(t *controllertest.T) {
		databases, err := kind.Define[Spec, Status]("example.com/v1", "Database")
		require.NoError(t, err)
		cp := controllertest.New(t, controllertest.Kinds(databases.Kind()))
		cloud := &fakeCloud{t: t, instances: map[string]instance{}}
		t.External("instance", func() any { return cloud.instances })
		cp.Deploy(func(m *controller.Manager) error {
			_, err := controller.New(m, "databases", Reconciler{databases, m.Client(), cloud, buggy}, controller.Config{}, controller.For(databases))
			return err
		})

		t.Step("create", func() {
			cp.Apply(`{apiVersion: example.com/v1, kind: Database, metadata: {name: orders}, spec: {gigabytes: 10}}`)
		})
		t.Step("grow", func() {
			controllertest.Mutate(cp, databases, "default", "orders", func(db *Database) { db.Spec.Gigabytes = 20 })
		})
		t.Step("delete", func() { controllertest.Delete(cp, databases, "default", "orders") })
		require.Empty(t, cloud.instances)
	}
}

// fakeCloud is a Provider whose calls Explore can disturb.
type fakeCloud struct {
	t         *controllertest.T
	instances map[string]instance // by ID
	serial    int
}

type instance struct {
	Tag       string
	Gigabytes int
}

func (c *fakeCloud) Create(tag string, gigabytes int) (id string, err error) {
	err = c.t.Call("CreateDatabase", func() error {
		c.serial++
		id = fmt.Sprint("db-", c.serial)
		c.instances[id] = instance{tag, gigabytes}
		return nil
	})
	return id, err
}

func (c *fakeCloud) Find(tag string) (found string, err error) {
	err = c.t.Call("FindDatabase", func() error {
		for id, i := range c.instances {
			if i.Tag == tag {
				found = id
			}
		}
		return nil
	})
	return found, err
}

func (c *fakeCloud) Resize(id string, gigabytes int) error {
	return c.t.Call("ResizeDatabase", func() error {
		c.instances[id] = instance{c.instances[id].Tag, gigabytes}
		return nil
	})
}

func (c *fakeCloud) Delete(id string) error {
	return c.t.Call("DeleteDatabase", func() error {
		delete(c.instances, id)
		return nil
	})
}
