package plane

import (
	"context"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"time"

	certificatesv1 "k8s.io/api/certificates/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/plane/clusterpki"
	"github.com/keelson-dev/keelson/internal/unit/agents/enrollment"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
)

const (
	// A token's request for the name of a Ready node waits this long: the machine may have lost its certificate, and then its
	// Node is about to become not ready. The same holds for a running gateway.
	takeoverWait  = 2 * time.Minute
	takeoverCheck = 5 * time.Second
)

// restrictSigning implements certificate.Config.Restrict.
func (c *Core) restrictSigning(ctx context.Context, req *certificatesv1.CertificateSigningRequest, parsed *x509.CertificateRequest) (denial string, wait time.Duration, err error) {
	cr, spec, subject := c.Credentials, &req.Spec, parsed.Subject.CommonName
	if err := cr.Refresh(ctx); err != nil {
		return "", 0, err
	}
	requester := fleet.UserOf(spec.Username, spec.UID, spec.Groups, spec.Extra)
	if cr.Revoked(requester) {
		return "the certificate of " + requester.Name + " was revoked after it made this request", 0, nil
	}
	if enrollment.IsEnrollment(req) {
		return c.enrollments.Restrict(ctx, req, parsed)
	}
	if slices.ContainsFunc(req.Status.Conditions, func(c certificatesv1.CertificateSigningRequestCondition) bool {
		return c.Type == certificatesv1.CertificateApproved && c.Reason != "AutoApproved"
	}) {
		return "", 0, nil // a person has decided
	}
	node := strings.TrimPrefix(subject, clusterpki.NodeUserPrefix)
	if spec.SignerName == certificatesv1.KubeletServingSignerName {
		own, err := c.ownsName(ctx, node)
		if !own {
			parsed.DNSNames = []string{clusterpki.KubeletName}
		}
		if err == nil {
			parsed.IPAddresses, err = c.ownAddresses(ctx, node)
		}
		return "", 0, err
	}
	if requester.Name == subject || requester.In(authn.GroupMasters) {
		return "", 0, nil
	}
	if newer, err := c.tokenIsNewer(ctx, requester.Name, cr.RevokedAt(subject)); err != nil || !newer {
		return subject + " was revoked: joining again takes a token that was created after that", 0, err
	}
	if spec.SignerName == certificatesv1.KubeAPIServerClientKubeletSignerName {
		if denial, err := c.guardControlPlaneAddress(ctx, node); denial != "" || err != nil {
			return denial, 0, err
		}
	}
	denial, err = c.nameInUse(ctx, spec.SignerName, subject)
	if denial != "" && time.Since(req.CreationTimestamp.Time) < takeoverWait {
		return "", takeoverCheck, nil
	}
	return denial, 0, err
}

// nameInUse returns why a token cannot have the certificate of a node or a gateway that is alive, or "".
func (c *Core) nameInUse(ctx context.Context, signer, subject string) (denial string, _ error) {
	switch {
	case signer == gatewayapi.Signer:
		return c.gateways.NameInUse(ctx, subject), nil
	case signer == certificatesv1.KubeAPIServerClientKubeletSignerName && c.Serves("nodes"):
		node, err := client.For(c.As("apiserver"), kind.Node).Get(ctx, "", strings.TrimPrefix(subject, clusterpki.NodeUserPrefix))
		if err != nil || !controller.NodeReady(node) {
			return "", client.IgnoreNotFound(err)
		}
		return fmt.Sprintf("the cluster has a node %s, which is ready: choose another name, or stop that node", node.Name), nil
	}
	return "", nil
}

// tokenIsNewer reports whether a user is a bootstrap token that was created after a revision, or the revision is 0.
func (c *Core) tokenIsNewer(ctx context.Context, user string, revision int64) (bool, error) {
	id, ok := strings.CutPrefix(user, "system:bootstrap:")
	if revision == 0 || !ok {
		return revision == 0, nil
	}
	token, _, err := c.Store.Get(ctx, []byte("/registry/secrets/"+metav1.NamespaceSystem+"/bootstrap-token-"+id))
	return token.CreateRevision > revision, err // an edit does not make it new
}
