package agents

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	certificatesv1 "k8s.io/api/certificates/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/enrollment"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/gateways"
)

// Admission returns the plugin that restricts agents to their own objects. Like NodeRestriction, it also limits the permissions that RBAC
// grants them on these kinds.
func (p *Pools) Admission() admission.Plugin {
	return admission.Plugin{Name: "AgentRestriction", Mutate: p.mutate, Validate: func(ctx context.Context, r *admission.Request) error {
		if err := p.guardPruning(ctx, r); err != nil {
			return err
		}
		denial, err := p.restrict(ctx, r)
		if denial == "" && err == nil {
			denial, err = p.guardDeclared(ctx, r)
		}
		allowed := denial == "" && err == nil
		if allowed && r.Namespace == agentapi.LeaseNamespace && r.Kind.Is(kind.Lease.Kind()) {
			denial, err = p.guardLease(ctx, r)
		}
		if denial != "" {
			return admission.Forbidden(r, denial)
		}
		p.reviewWithdrawal(ctx, r)
		return err
	}}
}

// guardDeclared checks all users' writes to declared units and to their agents' objects.
func (p *Pools) guardDeclared(ctx context.Context, r *admission.Request) (denial string, err error) {
	for _, d := range p.declared {
		switch {
		case r.Kind.Is(d.Units):
			return d.guard(ctx, r)
		case r.Kind.Is(d.Kind):
			return "", d.checkOffer(ctx, r)
		case d.view.Sets != nil && r.Kind.Is(d.view.Sets.Kind()) && r.Subresource == "":
			d.reviewSet(ctx, r)
		}
	}
	return "", nil
}

// mutate completes the writes of agents' objects and Leases.
func (p *Pools) mutate(ctx context.Context, r *admission.Request) error {
	if lease, ok := r.Object.(*coordinationv1.Lease); ok && r.Namespace == agentapi.LeaseNamespace {
		p.completeLease(r, lease)
	}
	p.conferLabels(r)
	for _, d := range p.declared {
		if r.Verb == client.Update && r.Kind.Is(d.Units) {
			d.deferRestart(r.Object, r.Old)
			d.noteEdit(ctx, r)
		}
	}
	if err := p.admitCordon(r); err != nil {
		return err
	}
	if err := p.noteLabeled(ctx, r); err != nil {
		return err
	}
	return p.inheritDrain(ctx, r)
}

// completeLease makes an agent the holder of the Lease that it writes, and tells it the timeout.
func (p *Pools) completeLease(r *admission.Request, lease *coordinationv1.Lease) {
	id, ok := agentapi.Parse(r.User.Name, r.User.Groups)
	if pool := p.of(id.Resource); ok && pool != nil {
		lease.Spec.HolderIdentity, lease.Spec.LeaseDurationSeconds = &id.Instance, new(int32(pool.Timeout/time.Second))
	}
	for _, pool := range p.all {
		if _, ok := agentapi.NameOfLease(lease.Name, pool.resource); ok {
			old, _ := r.Old.(*coordinationv1.Lease)
			fleet.NotePredecessor(lease, old, p.Store.Position().Revision)
			fleet.NoteHeldSince(lease, old)
		}
	}
}

// restrict returns why a write is denied, or "".
func (p *Pools) restrict(ctx context.Context, r *admission.Request) (denial string, err error) {
	if denial := gateways.Restrict(r); denial != "" {
		return denial, nil
	}
	id, agent := agentapi.Parse(r.User.Name, r.User.Groups)
	if csr, ok := r.Object.(*certificatesv1.CertificateSigningRequest); ok && (agent || enrollment.HasToken(&r.User)) {
		if signer := csr.Spec.SignerName; signer != agentapi.ClientSigner && signer != agentapi.ServingSigner {
			return fmt.Sprintf("agents and their tokens may use only the signers %s and %s", agentapi.ClientSigner, agentapi.ServingSigner), nil
		}
	}
	pool := p.of(id.Resource)
	if !agent || pool == nil {
		return "", nil
	}
	if denial, err := pool.restrictReserved(ctx, r, id); denial != "" || err != nil {
		return denial, err
	}
	switch {
	case r.Kind.Is(kind.Lease.Kind()) && r.Namespace == agentapi.LeaseNamespace:
		return restrictLease(r, id), nil
	case r.Kind.Is(kind.Event.Kind()):
		return pool.restrictEvent(ctx, r, id)
	case r.Kind.Is(pool.Kind):
		return restrictOwnObject(r, id), nil
	}
	if units := pool.kindOf(r.Kind.Is); units != nil {
		return units.restrictUnit(ctx, r, id)
	}
	return "", nil
}

func restrictLease(r *admission.Request, id agentapi.ID) string {
	if r.Name != id.Lease() {
		return "an agent may write only its own Lease, " + id.Lease()
	}
	if old, ok := r.Old.(*coordinationv1.Lease); ok && fleet.Holder(old) != id.Instance {
		return "another agent has joined under the name " + id.Name
	}
	lease, ok := r.Object.(*coordinationv1.Lease)
	if !ok {
		return ""
	}
	if len(lease.Finalizers) > 0 { // finalizers would keep the name taken after the agent's object is deleted
		return "an agent's Lease may not have finalizers"
	}
	if text, ok := lease.Annotations[agentapi.AddressAnnotation]; ok {
		if err := agentapi.ValidateAddress(text); err != nil {
			return err.Error()
		}
	}
	return ""
}

func restrictOwnObject(r *admission.Request, id agentapi.ID) string {
	switch {
	case r.Name != id.Name:
		return "an agent may write only its own object, " + id.Name
	case r.Verb == client.Update:
		return restrictMetadata(r)
	case r.Verb != client.Create:
		return ""
	}
	if _, set := r.Object.GetLabels()[agentapi.ReadyLabel]; set || len(r.Object.GetOwnerReferences()) > 0 {
		return "an agent may not register with owner references or the label " + agentapi.ReadyLabel
	}
	return ""
}

func (u *unitKind) restrictUnit(ctx context.Context, r *admission.Request, id agentapi.ID) (string, error) {
	for _, unit := range []kind.Instance{r.Old, r.Object} {
		if unit == nil {
			continue
		}
		agent, err := u.agentOfVersion(ctx, r.Kind, unit)
		if err != nil {
			return "", err
		}
		if agent != id.Name {
			return fmt.Sprintf("an agent may write only %s whose %s is %s, and may not change that", u.Units.Plural, u.Field, id.Name), nil
		}
	}
	if r.Verb == client.Update {
		return restrictMetadata(r), nil
	}
	return "", nil
}

// agentOfVersion is agentOf for an object in any version of the kind, or a Scale, which is bound to no agent.
func (u *unitKind) agentOfVersion(ctx context.Context, k *kind.Kind, obj kind.Instance) (agent string, err error) {
	if obj, err = storedAs(ctx, u.Units, k, obj); obj == nil {
		return "", err
	}
	return u.agentOf(obj), nil
}

// storedAs converts an object from the version of a request to the storage version. It returns nil for nil, and for an object of
// a subresource's own type.
func storedAs(ctx context.Context, stored, version *kind.Kind, obj kind.Instance) (_ kind.Instance, err error) {
	if version.Hub != nil && reflect.TypeOf(obj) == version.GoType() {
		obj, err = version.ToStored(ctx, obj)
	}
	if reflect.TypeOf(obj) != stored.GoType() {
		return nil, err
	}
	return obj, nil
}

// restrictMetadata keeps an agent from changing the metadata that selects or owns an object. The status subresource would otherwise let it
// change all metadata.
func restrictMetadata(r *admission.Request) string {
	now, old := r.Object, r.Old
	switch {
	case !maps.Equal(now.GetLabels(), old.GetLabels()):
		return "an agent may not change labels"
	case !equality.Semantic.DeepEqual(now.GetOwnerReferences(), old.GetOwnerReferences()):
		return "an agent may not change owner references"
	case r.Subresource == "status" && (!maps.Equal(now.GetAnnotations(), old.GetAnnotations()) || !slices.Equal(now.GetFinalizers(), old.GetFinalizers())):
		return "an agent may not change annotations or finalizers through the status subresource"
	}
	return ""
}

func (p *pool) restrictEvent(ctx context.Context, r *admission.Request, id agentapi.ID) (string, error) {
	for _, obj := range []kind.Instance{r.Old, r.Object} {
		event, ok := obj.(*corev1.Event)
		if !ok {
			continue
		}
		about := &event.InvolvedObject
		var own bool
		is := func(k *kind.Kind) bool {
			return k.GroupVersionKind().GroupKind() == about.GroupVersionKind().GroupKind()
		}
		switch units := p.kindOf(is); {
		case is(p.Kind):
			own = about.Name == id.Name && about.Namespace == ""
		case units != nil:
			var err error
			if own, err = units.isBound(ctx, about.Namespace, about.Name, id.Name); err != nil {
				return "", err
			}
		}
		if !own {
			return "an agent may write events only about its own object and its units", nil
		}
		if want := cmp.Or(about.Namespace, corev1.NamespaceDefault); r.Namespace != want {
			return fmt.Sprintf("an agent's event about %s must be in the namespace %s", about.Name, want), nil
		}
		if len(event.Finalizers)+len(event.OwnerReferences) > 0 { // these could block the deletion of a namespace or an owner
			return "an agent's events may not have finalizers or owner references", nil
		}
	}
	return "", nil
}
