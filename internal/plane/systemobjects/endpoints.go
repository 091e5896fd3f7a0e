package systemobjects

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// portName names the port of the kubernetes Service.
const portName = "https"

// silenceLimit is how long a member that the leader does not hear from stays an endpoint.
const silenceLimit = 10 * time.Second

// sliceName returns the name of a control plane's EndpointSlice. Member names need not be valid object names.
func sliceName(member string) string {
	if member == "" {
		return serviceName
	}
	if name := serviceName + "-" + member; len(validation.IsDNS1123Subdomain(name)) == 0 {
		return name
	}
	sum := sha256.Sum256([]byte(member))
	return fmt.Sprintf("%s-%x", serviceName, sum[:8])
}

// ensureEndpoints maintains the endpoints of the kubernetes Service. Each control plane writes its own EndpointSlice,
// and the store's leader deletes those of members that are gone or silent, and combines the rest. That needs no heartbeat writes, and
// a member that returns writes its slice again. A control plane that listens on loopback is not an endpoint, unless it uses the embedded
// network.
func (r *Reconciler) ensureEndpoints(ctx context.Context) error {
	return errors.Join(r.ensureOwnSlice(ctx), r.reviewSlices(ctx), r.mirrorSlices(ctx))
}

// Withdraw removes this control plane from the kubernetes Service. Call it after Run has returned.
func (r *Reconciler) Withdraw(ctx context.Context) error {
	if !r.servesEndpoints() {
		return nil
	}
	if err := r.deleteSlice(ctx, sliceName(r.cfg.Store.Name())); err != nil {
		return err
	}
	if r.combines() {
		if err := r.combineSlices(ctx); err != nil {
			return err
		}
	}
	return r.mirrorSlices(ctx)
}

func (r *Reconciler) ensureOwnSlice(ctx context.Context) error {
	name := sliceName(r.cfg.Store.Name())
	old, found, err := get(ctx, r.client, kind.EndpointSlice, metav1.NamespaceDefault, name)
	if err != nil {
		return err
	}
	if r.cfg.API == nil || !r.cfg.API.Endpoint.IsValid() {
		if found {
			return r.deleteSlice(ctx, name)
		}
		return nil
	}
	at := r.cfg.API.Endpoint
	if found && (old.AddressType != groupOf(at).family || old.DeletionTimestamp != nil) { // neither can be changed
		if err := r.deleteSlice(ctx, name); err != nil {
			return err
		}
	}
	return upsert(ctx, r.client, kind.EndpointSlice, metav1.NamespaceDefault, name, func(s *discoveryv1.EndpointSlice) error {
		setEndpoints(s, groupOf(at), []string{at.Addr().String()})
		delete(s.Annotations, combinedAnnotation) // after a restore from a cluster with members
		return nil
	})
}

// deleteSlice deletes a slice, even if a finalizer was added to it.
func (r *Reconciler) deleteSlice(ctx context.Context, name string) error {
	all := client.For(r.client, kind.EndpointSlice)
	_, err := all.Mutate(ctx, metav1.NamespaceDefault, name, func(s *discoveryv1.EndpointSlice) error {
		s.Finalizers = nil
		return nil
	})
	if err == nil {
		err = all.Delete(ctx, metav1.NamespaceDefault, name)
	}
	return client.IgnoreNotFound(err)
}

func (r *Reconciler) listSlices(ctx context.Context) ([]*discoveryv1.EndpointSlice, error) {
	page, err := client.For(r.client, kind.EndpointSlice).List(ctx, client.InNamespace(metav1.NamespaceDefault),
		client.Labels(labels.SelectorFromSet(labels.Set{discoveryv1.LabelServiceName: serviceName})))
	if err != nil {
		return nil, err
	}
	return page.Items, nil
}

// isOurs reports whether a slice of the kubernetes Service is one that control planes write.
func isOurs(s *discoveryv1.EndpointSlice) bool {
	return s.Labels[discoveryv1.LabelManagedBy] == "" && (s.Name == serviceName || strings.HasPrefix(s.Name, serviceName+"-"))
}

func isMemberSlice(s *discoveryv1.EndpointSlice) bool { return isOurs(s) && s.Name != serviceName }

// reviewSlices is the leader's part: it deletes the slices that no live control plane accounts for, and combines those of the members.
func (r *Reconciler) reviewSlices(ctx context.Context) error {
	all, err := r.listSlices(ctx) // before the members, so that a new member's slice is never mistaken for a stale one
	if err != nil {
		r.silentSince = nil
		return err
	}
	live, err := r.liveSlices(ctx)
	if live == nil {
		return err
	}

	ofLiveMember := func(s *discoveryv1.EndpointSlice) bool { return isMemberSlice(s) && live[s.Name] }
	combined := r.combines() && slices.ContainsFunc(all, ofLiveMember)
	if combined {
		live[serviceName] = true
	}
	var errs []error
	for _, s := range all {
		if isOurs(s) && !live[s.Name] {
			errs = append(errs, r.deleteSlice(ctx, s.Name))
		}
	}
	if combined {
		errs = append(errs, r.combineSlices(ctx))
	}
	return errors.Join(errs...)
}

// liveSlices returns the slice names of the live control planes, or nil if this one is not the leader and cannot tell.
func (r *Reconciler) liveSlices(ctx context.Context) (map[string]bool, error) {
	live := map[string]bool{sliceName(r.cfg.Store.Name()): true}
	if r.cfg.Store.Name() == "" {
		return live, nil
	}
	before := r.silentSince
	r.silentSince = map[string]time.Time{}
	status, err := r.cfg.Store.Status(ctx)
	if err != nil || !status.Leader {
		return nil, err
	}
	for _, m := range status.Members {
		if !m.Known || m.Failure != "" {
			since, silent := before[m.Name]
			if !silent {
				since = time.Now()
			}
			r.silentSince[m.Name] = since
			if time.Since(since) >= silenceLimit {
				continue
			}
		}
		live[sliceName(m.Name)] = true
	}
	return live, nil
}

// mirrorSlices makes the Service's Endpoints object, which nodes and older clients read, match the slices. The slices are read after the
// Endpoints, so of two concurrent writers the one with stale slices gets a conflict.
func (r *Reconciler) mirrorSlices(ctx context.Context) error {
	errNothing := errors.New("no endpoints")
	err := upsert(ctx, r.client, kind.Endpoints, metav1.NamespaceDefault, serviceName, func(e *corev1.Endpoints) error {
		all, err := r.listSlices(ctx)
		if err != nil {
			return err
		}
		if e.Subsets = subsetsOf(all); len(e.Subsets) == 0 && e.UID == "" {
			return errNothing
		}
		metav1.SetMetaDataLabel(&e.ObjectMeta, discoveryv1.LabelSkipMirror, "true")
		return nil
	})
	if errors.Is(err, errNothing) {
		return nil
	}
	return err
}

// subsetsOf converts slices to the subsets of an Endpoints object: one for each port, with sorted addresses.
func subsetsOf(all []*discoveryv1.EndpointSlice) []corev1.EndpointSubset {
	byPort := map[int32][]string{}
	for _, s := range all {
		if s.AddressType == discoveryv1.AddressTypeFQDN || s.DeletionTimestamp != nil {
			continue
		}
		for _, port := range s.Ports {
			for _, ep := range s.Endpoints {
				if port.Port != nil && len(ep.Addresses) > 0 {
					byPort[*port.Port] = append(byPort[*port.Port], ep.Addresses[0])
				}
			}
		}
	}
	var out []corev1.EndpointSubset
	for _, port := range slices.Sorted(maps.Keys(byPort)) {
		subset := corev1.EndpointSubset{Ports: []corev1.EndpointPort{{Name: portName, Port: port, Protocol: corev1.ProtocolTCP}}}
		slices.Sort(byPort[port])
		for _, ip := range slices.Compact(byPort[port]) {
			subset.Addresses = append(subset.Addresses, corev1.EndpointAddress{IP: ip})
		}
		out = append(out, subset)
	}
	return out
}
