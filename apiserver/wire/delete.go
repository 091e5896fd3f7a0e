package wire

import (
	"net/http"
	"net/url"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

func (c *call) deleteOptions(verb client.Verb) error {
	if err := c.writeOptions("DeleteOptions"); err != nil {
		return err
	}
	if err := c.authorized(verb); err != nil {
		return err
	}
	opts, err := c.h.goTypes.decodeDeleteOptions(c.w, c.r)
	if err != nil {
		return err
	}
	c.req.Delete = opts
	c.req.DryRun = c.req.DryRun || len(opts.DryRun) > 0
	return nil
}

// doDelete sends the request. Unless it is malformed, deleting Jobs without a propagation policy gets a warning.
func (c *call) doDelete() (*client.Response, error) {
	resp, err := c.client().Do(c.r.Context(), c.req)
	if apierrors.IsBadRequest(err) || apierrors.IsInvalid(err) {
		return nil, err
	}
	opts := &c.req.Delete
	unsafe := opts.IgnoreStoreReadErrorWithClusterBreakingPotential != nil && *opts.IgnoreStoreReadErrorWithClusterBreakingPotential
	if !unsafe && c.kind.Is(kind.Job.Kind()) && c.kind.OrphanByDefault && opts.PropagationPolicy == nil && opts.OrphanDependents == nil { //nolint:staticcheck // clients still send it
		warn(c.w, []string{"child pods are preserved by default when jobs are deleted; set propagationPolicy=Background to remove them or " +
			"set propagationPolicy=Orphan to suppress this warning"})
	}
	return resp, err
}

// delete answers with a Status when the object is gone, unless its kind has it otherwise, and with the object while it is terminating.
func (c *call) delete() error {
	f, err := c.negotiate()
	if err != nil {
		return err
	}
	if err := c.deleteOptions(client.Delete); err != nil {
		return err
	}
	if done, err := c.explained(); done {
		return err
	}
	resp, err := c.doDelete()
	if err != nil {
		return err
	}
	warn(c.w, resp.Warnings)
	if (!resp.Deleted || c.kind.AnswersDeleted) && resp.Object != nil {
		code := http.StatusOK
		if o := c.req.Delete.OrphanDependents; o != nil && !*o && !resp.Deleted { // as upstream has always answered this older way to ask
			code = http.StatusAccepted
		}
		return c.h.writeObject(c.w, c.r, code, f, c.kind, resp.Object, resp.Forms)
	}
	details := &metav1.StatusDetails{Name: c.path.name, Group: c.kind.Group, Kind: c.kind.Plural}
	if resp.Object != nil {
		details.UID = resp.Object.GetUID()
	}
	return c.h.writeStatus(c.w, c.r, http.StatusOK, metav1.Status{Status: metav1.StatusSuccess, Details: details})
}

func (c *call) deleteCollection() error {
	c.req.Verb = client.DeleteCollection // whose answer is a list
	f, err := c.negotiate()
	if err != nil {
		return err
	}
	q := url.Values{}
	for _, name := range []string{"labelSelector", "fieldSelector", "limit", "continue", "resourceVersion", "resourceVersionMatch", "timeoutSeconds"} {
		if v, ok := c.q[name]; ok {
			q[name] = v
		}
	}
	if c.req.List, err = listOptions(q); err != nil {
		return err
	}
	if err := c.deleteOptions(client.DeleteCollection); err != nil {
		return err
	}
	resp, err := c.doDelete()
	if err != nil {
		return err
	}
	warn(c.w, resp.Warnings)
	return c.h.writeList(c.w, c.r, f, c.kind, resp)
}
