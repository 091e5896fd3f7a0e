package systemobjects

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"go.uber.org/zap"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/store"
)

const (
	revocationTask = "roles and bindings removed from Manifest"

	// membersPrefix is followed by a member's name. The value lists the roles and bindings in that member's manifest.
	membersPrefix = "/keelson/manifest/members/"
)

// grants returns the names of the manifest's roles and bindings.
func (m Manifest) grants() (names []string) {
	for _, o := range m {
		if isRBAC(o.kind) {
			names = append(names, o.String())
		}
	}
	return names
}

// announce tells the other members which roles and bindings this one needs. It is called before they are created. A single control plane
// announces them too, even if there are none, since a durable store can become a member while it runs.
func (a *applier) announce(ctx context.Context) error {
	if status, err := a.store.Status(ctx); err != nil || (status.Name == "" && !status.Durable) {
		return err
	}
	key := membersPrefix + cmp.Or(a.store.Name(), store.FirstMember)
	var previous []string
	_, err := a.load(ctx, key, &previous)
	if err == nil && len(previous) > 0 {
		err = a.followReplacements(ctx, previous)
	}
	return errors.Join(err, a.save(ctx, key, a.manifest.grants()))
}

// followReplacements passes the declarations of roles and bindings on to the objects that have replaced them while they were in the
// manifest. Without the manifest's label, nothing else distinguishes those from later objects with the same names.
func (a *applier) followReplacements(ctx context.Context, names []string) error {
	var errs []error
	for _, k := range grantKinds() {
		applied, err := a.everApplied(ctx, k)
		errs = append(errs, err)
		for _, live := range applied {
			o := manifestObject{kind: k, namespace: live.GetNamespace(), name: live.GetName()}
			if !slices.Contains(names, o.String()) {
				continue
			}
			var d declaration
			found, err := a.load(ctx, o.declarationKey(), &d)
			if found && d.UID != live.GetUID() {
				d.UID = live.GetUID()
				err = a.save(ctx, o.declarationKey(), d)
			}
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// grantKinds returns the kinds of bindings and roles, in the order in which they are revoked.
func grantKinds() []*kind.Kind {
	return []*kind.Kind{kind.ClusterRoleBinding.Kind(), kind.RoleBinding.Kind(), kind.ClusterRole.Kind(), kind.Role.Kind()}
}

// newRevocationTask returns a task that repeats revokeRemoved for as long as it waits for another member. It begins after the first attempt
// to apply the manifest, however long that takes, so that a renamed binding leaves no gap.
func (a *applier) newRevocationTask(apply *task) *task {
	t := &task{name: revocationTask, resync: otherResync, tried: make(chan struct{})}
	t.reconcile = func(ctx context.Context) error {
		select {
		case <-apply.tried:
		case <-ctx.Done():
			return ctx.Err()
		}
		err := a.revokeRemoved(ctx)
		if err == nil && len(a.waiting) == 0 {
			t.resync = 0
		}
		return err
	}
	return t
}

// revokeRemoved removes the declared fields from the roles and bindings that are no longer in any member's manifest. So a rolling upgrade
// takes no permission from a version that is still running. It deletes nothing.
func (a *applier) revokeRemoved(ctx context.Context) error {
	var errs []error
	own, waiting := a.manifest.grants(), map[string][]string{}
	for _, k := range grantKinds() {
		applied, err := a.everApplied(ctx, k)
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", k, err))
		}
		for _, live := range applied {
			o := manifestObject{kind: k, namespace: live.GetNamespace(), name: live.GetName()}
			if slices.Contains(own, o.String()) || len(grantsOf(live)) == 0 {
				continue
			}
			members, err := a.membersThatNeed(ctx, o)
			if err == nil && len(members) == 0 {
				err = a.revoke(ctx, o, live)
			}
			switch {
			case err != nil:
				errs = append(errs, fmt.Errorf("%s is still in force: %w", o, err))
			case len(members) > 0:
				waiting[o.String()] = members
				if !slices.Equal(members, a.waiting[o.String()]) {
					a.log.Warn("a role or binding that is not in the manifest stays in force until other members start without it",
						zap.Stringer("object", o), zap.Strings("members", members))
				}
			}
		}
	}
	a.waiting = waiting
	return errors.Join(errs...)
}

// everApplied returns the objects of a kind that have the manifest's label, or have lost it, as with kubectl replace. Another value of the
// label exempts an object.
func (a *applier) everApplied(ctx context.Context, k *kind.Kind) ([]kind.Instance, error) {
	prefix := []byte(manifestObject{kind: k}.declarationKey() + "/")
	records, err := a.store.Range(ctx, store.RangeRequest{Key: prefix, End: store.PrefixEnd(prefix)})
	if err != nil {
		return nil, err
	}
	recorded := map[string]bool{}
	for _, kv := range records.KVs {
		recorded[string(kv.Key)] = true
	}
	page, err := a.objects(k).List(ctx)
	return slices.DeleteFunc(slices.Clone(page.Items), func(live kind.Instance) bool {
		if value, labeled := live.GetLabels()[manifestLabel]; labeled {
			return value != "true"
		}
		return !recorded[manifestObject{kind: k, namespace: live.GetNamespace(), name: live.GetName()}.declarationKey()]
	}), err
}

// membersThatNeed returns the other members whose manifest has an object, or is unknown, as with release 3444bd18.
func (a *applier) membersThatNeed(ctx context.Context, o manifestObject) (names []string, _ error) {
	self := a.store.Name()
	if self == "" {
		return nil, nil
	}
	members, err := a.store.Members(ctx)
	if err != nil {
		return nil, err
	}
	for _, m := range members {
		var grants []string
		known, err := a.load(ctx, membersPrefix+m.Name, &grants)
		if err != nil {
			return nil, err
		}
		if m.Name != self && (!known || slices.Contains(grants, o.String())) {
			names = append(names, m.Name)
		}
	}
	return names, nil
}

// revoke applies a document that declares as little as possible. A default role or binding thereby gets its defaults back.
func (a *applier) revoke(ctx context.Context, o manifestObject, live kind.Instance) error {
	d, err := a.declared(ctx, o, live)
	if err != nil || len(d.Fields) == 0 { // a copy of an object has only the label
		return err
	}
	metadata := map[string]any{"name": o.name}
	document := map[string]any{"apiVersion": o.kind.APIVersion(), "kind": o.kind.Name, "metadata": metadata}
	model := defaultOf(o)
	if model == nil {
		model = live
		metadata["labels"] = labels.Set{manifestLabel: "true"} // operators find the object by it
	}
	if role := roleOf(model); role != nil {
		document["roleRef"] = role
	}
	if o.patch, err = json.Marshal(document); err != nil {
		return err
	}
	if o.object, err = o.kind.DecodeJSON(o.patch, false); err != nil {
		return err
	}
	o.object.SetNamespace(o.namespace)
	if err := a.apply(ctx, o); err != nil && !errors.Is(err, errBeingDeleted) {
		return err
	}
	for field := range grantsOf(live) {
		if d.Fields["f:"+field] != nil {
			a.log.Warn("revoked the permissions of a role or binding that is no longer in the manifest", zap.Stringer("object", o))
			break
		}
	}
	return nil
}
