package plane

import (
	"context"
	"fmt"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/plane/clusterpki"
	"github.com/keelson-dev/keelson/internal/plane/membership"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// CARotation has the fields of controlplane.CARotation.
type CARotation struct {
	Step        string `json:"step"`
	Certificate string `json:"certificate,omitempty"`
	Key         string `json:"key,omitempty"`
	Force       bool   `json:"force,omitempty"`
}

// CAStatus has the fields of controlplane.CAStatus.
type CAStatus struct {
	Hash    string   `json:"hash"`
	Step    string   `json:"step,omitempty"`
	Other   string   `json:"other,omitempty"`
	Waiting []string `json:"waiting,omitempty"`
}

func (c *Core) RotateCA(ctx context.Context, step CARotation) error {
	cr, err := c.credentials(ctx)
	if err != nil {
		return err
	}
	switch {
	case step.Step != clusterpki.StepTrust && step.Certificate+step.Key != "":
		err = fmt.Errorf("%w: Certificate and Key are for the step %q", clusterpki.ErrInvalid, clusterpki.StepTrust)
	case step.Step != clusterpki.StepRetire && step.Force:
		err = fmt.Errorf("%w: Force is for the step %q", clusterpki.ErrInvalid, clusterpki.StepRetire)
	case step.Step == clusterpki.StepTrust:
		err = cr.Trust(ctx, []byte(step.Certificate), []byte(step.Key))
	case step.Step == clusterpki.StepIssue:
		err = cr.Switch(ctx)
	case step.Step == clusterpki.StepCancel:
		err = cr.Cancel(ctx)
	case step.Step == clusterpki.StepRetire:
		err = cr.Retire(ctx, membership.AllTokens(), func() error {
			waiting, err := c.waitingForCA(ctx)
			if err != nil || len(waiting) == 0 || step.Force {
				return err
			}
			return fmt.Errorf("%w: %d nodes, agents or gateways still depend on the old CA (%s): "+
				"wait for them, start, upgrade or revoke them, replace their kubeconfigs, or set Force (--force) to lock them out; "+
				`for a gateway that has joined and is permanently gone, run "delete lease gateway.NAME -n kube-system"`,
				clusterpki.ErrNotNow, len(waiting), strings.Join(waiting[:min(len(waiting), 10)], ", "))
		})
	default:
		err = fmt.Errorf("%w: want the Step trust, issue, retire or cancel", clusterpki.ErrInvalid)
	}
	if err != nil {
		return fmt.Errorf("keelson: RotateCA %q: %w", step.Step, err)
	}
	return nil
}

func (c *Core) CAStatus(ctx context.Context) (status CAStatus, err error) {
	cr, err := c.credentials(ctx)
	if err != nil {
		return status, err
	}
	if err = cr.Refresh(ctx); err == nil {
		status.Hash = cr.Hash()
		status.Step, status.Other = cr.Rotation()
		status.Waiting, err = c.waitingForCA(ctx)
	}
	if err != nil {
		return CAStatus{}, fmt.Errorf("keelson: CAStatus: %w", err)
	}
	return status, nil
}

// waitingForCA returns the nodes, agents and gateways that depend on the previous CA and have not left the cluster.
func (c *Core) waitingForCA(ctx context.Context) (waiting []string, err error) {
	var off []string // a machine that has been down since an earlier release has no record
	if c.Serves("nodes") {
		nodes, err := client.For(c.As("apiserver"), kind.Node).List(ctx)
		if err != nil {
			return nil, err
		}
		for _, node := range nodes.Items {
			if !controller.NodeReady(node) && node.Status.NodeInfo.KubeletVersion != "" {
				off = append(off, clusterpki.NodeUserPrefix+node.Name)
			}
		}
	}
	users, err := c.Credentials.Waiting(ctx, off)
	if err != nil {
		return nil, err
	}
	for _, user := range users {
		k, name := c.objectOf(user)
		if k == nil {
			continue
		}
		switch _, err := client.For(c.As("apiserver"), kind.Untyped(k)).Get(ctx, "", name); {
		case err == nil:
			waiting = append(waiting, user)
		case !apierrors.IsNotFound(err):
			return nil, err
		}
	}
	gateways, err := c.gatewaysWaitingForCA(ctx)
	return append(waiting, gateways...), err
}

// objectOf returns the kind and name of the object that represents a node or agent, or nil if its kind is not served.
func (c *Core) objectOf(user string) (*kind.Kind, string) {
	if name, ok := strings.CutPrefix(user, clusterpki.NodeUserPrefix); ok && c.Serves("nodes") {
		return kind.Node.Kind(), name
	}
	for _, a := range c.cfg.Agents {
		if name, ok := strings.CutPrefix(user, agentapi.ID{Resource: a.Kind.String()}.User()); ok {
			return a.Kind, name
		}
	}
	return nil, ""
}

func (c *Core) Revoke(ctx context.Context, user string, force bool) error {
	cr, err := c.credentials(ctx)
	if err != nil {
		return err
	}
	if err = clusterpki.CheckRevocable(user); err == nil && !force {
		err = c.requireKnown(ctx, user)
	}
	if err == nil {
		err = cr.Revoke(ctx, user)
	}
	if err != nil {
		return fmt.Errorf("keelson: Revoke: %w", err)
	}
	return nil
}

func (c *Core) RotateAccountKey(ctx context.Context, keep int) error {
	if err := c.variant.FixedKeys; err != nil {
		return fmt.Errorf("keelson: RotateAccountKey: %w", err)
	}
	if err := c.Ready(ctx); err != nil {
		return err
	}
	if err := c.AccountKeys.Rotate(ctx, keep); err != nil {
		return fmt.Errorf("keelson: RotateAccountKey: %w", err)
	}
	return nil
}
