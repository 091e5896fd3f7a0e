package cli_test

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// contestedData is a directory that the task db has given up on agent a. The server holds the operator's writes to its record, so that a
// test can change the cluster between a command's read and its write.
type contestedData struct {
	admin, operator user
	machine         *process
	dir, id         string
	held            chan heldWrite
}

// heldWrite is a write to a Lease. Closing resume lets it continue.
type heldWrite struct {
	lease  string
	resume chan struct{}
}

func newContestedData(t *testing.T) *contestedData {
	c := &contestedData{dir: t.TempDir(), held: make(chan heldWrite)}
	app := withSuspendableData()
	app.Config.Admission = []admission.Plugin{{Name: "Hold", Validate: c.hold}}
	app.Config.Agents[0].Timeout = 8 * time.Second // an order arrives with the next heartbeat
	server := start(t, app, "", "server", "--listen", "127.0.0.1:0", "--data-dir", t.TempDir())
	c.admin = user{t: t, kubeconfig: server.await(t, `kubectl --kubeconfig (\S+) get boxes\n`)}
	c.operator = c.admin.newUser("operator")
	c.admin.apply(`{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, metadata: {name: operator},
  roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin}, subjects: [{kind: User, name: operator}]}`)
	c.operator.until("data list", "OWNER")
	c.join(t)

	const manifest = "{apiVersion: farm.example.com/v1, kind: Task, metadata: {name: db, namespace: default}, spec: {cpus: %d}}"
	c.admin.apply(fmt.Sprintf(manifest, 1))
	c.admin.until("logs db", "three\n")
	c.id = strings.Fields(c.admin.do("data list"))[5]
	c.admin.apply(fmt.Sprintf(manifest, 0))
	c.admin.until("get task db", "Waiting")
	c.admin.do("data give-up db --yes")
	c.admin.until("data list", "GivenUp")
	return c
}

func (c *contestedData) join(t *testing.T) {
	c.machine = run(t, "agent --name a --data-dir "+c.dir+" "+c.admin.do("token create agent"))
	c.admin.awaitAgentLease("a", true) // the agent registers after it has joined
}

func (c *contestedData) hold(ctx context.Context, r *admission.Request) error {
	if r.User.Name != "operator" || !r.Kind.Is(kind.Lease.Kind()) {
		return nil
	}
	write := heldWrite{lease: r.Name, resume: make(chan struct{})}
	select {
	case c.held <- write:
	case <-ctx.Done():
	}
	select {
	case <-write.resume:
	case <-ctx.Done():
	}
	return ctx.Err()
}

// removeDuring runs "data remove". Before each of its first writes, one of the interruptions runs, and the record changes.
func (c *contestedData) removeDuring(t *testing.T, interruptions ...func()) *process {
	p := c.operator.run("data remove %s --yes --timeout 0", c.id)
	leases := client.For(c.admin.client(), kind.Lease)
	for {
		select {
		case <-p.exited:
			require.Empty(t, interruptions, "%s", &p.stderr)
			return p
		case write := <-c.held:
			if len(interruptions) > 0 {
				interruptions[0]()
				interruptions = interruptions[1:]
				patch := fmt.Appendf(nil, `{"metadata":{"labels":{"left":"%d"}}}`, len(interruptions))
				_, err := leases.Patch(t.Context(), agentapi.LeaseNamespace, write.lease, types.MergePatchType, patch)
				require.NoError(t, err)
			}
			close(write.resume)
		}
	}
}

func (c *contestedData) files() string { return filepath.Join(c.dir, "data", c.id, "files") }

func TestRemoveDataWhileItsRecordChanges(t *testing.T) {
	t.Parallel()
	c := newContestedData(t)
	require.DirExists(t, c.files())
	removal := c.removeDuring(t, slices.Repeat([]func(){func() {}}, 3)...)
	require.Equal(t, "ordered a to remove "+c.id+"\n", removal.succeeds(t))
	require.Eventually(t, func() bool { return !strings.Contains(c.admin.do("data list"), c.id) }, patience, patience/600)
	require.NoDirExists(t, c.files())
}

func TestRemoveDataThatIsAdoptedMeanwhile(t *testing.T) {
	t.Parallel()
	c := newContestedData(t)
	adopt := func() {
		start(t, withSuspendableData(), "", "data", "adopt", c.id, "--yes", "--kubeconfig", c.admin.kubeconfig).succeeds(t)
	}
	c.removeDuring(t, adopt).fails(t, 1, "no directory has the ID")
	require.NotContains(t, c.admin.do("data list"), "Removing")
	c.admin.until("data list", "Owned")
}

func TestRemoveDataOfAMachineThatReturnsMeanwhile(t *testing.T) {
	t.Parallel()
	c := newContestedData(t)
	c.machine.stop()
	c.admin.do("delete box a")
	c.admin.awaitAgentLease("a", false)

	c.removeDuring(t, func() { c.join(t) }).fails(t, 1, "a has joined again, so this would permanently remove the files")
	require.Regexp(t, c.id+` +a +tasks default/db +GivenUp`, c.admin.do("data list"))
	require.DirExists(t, c.files())
}
