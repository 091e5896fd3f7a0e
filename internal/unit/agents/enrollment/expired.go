package enrollment

import (
	"crypto/x509"
	"encoding/base64"
	"errors"
	"net/http"
	"path"
	"strings"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

const (
	requestsPath = "/apis/certificates.k8s.io/v1/certificatesigningrequests"

	// proofExtra holds the expired certificate that a user has presented, in base64. The TLS handshake has proved that it has the key.
	proofExtra = "agent.keelson.dev/expired-certificate"

	// The user and the group of an agent that has such a certificate and no token. HasToken holds for the group.
	expiredUserPrefix = "system:expired-agent:"
	expiredGroup      = agentapi.TokenGroupPrefix + ":expired"
)

// ExpiredAuthenticator identifies agents by their expired certificates, but only in their requests for new ones. tokens authenticates
// bootstrap tokens.
func (p *Registry) ExpiredAuthenticator(tokens authn.Authenticator) authn.Authenticator {
	return authn.Func(func(r *http.Request) (authn.User, bool, error) {
		if r.TLS == nil || len(r.TLS.PeerCertificates) == 0 || !requestsCertificate(r) {
			return authn.User{}, false, nil
		}
		leaf := r.TLS.PeerCertificates[0]
		id, ok := agentapi.Parse(leaf.Subject.CommonName, leaf.Subject.Organization)
		pool := p.Pools[id.Resource]
		if !ok || pool == nil || !p.Credentials.OnlyExpired(leaf) {
			return authn.User{}, false, nil
		}
		user, ok, err := tokens.Authenticate(r)
		switch {
		case err != nil && !errors.Is(err, authn.ErrInvalid), !ok && pool.Enroll == nil:
			return authn.User{}, false, err
		case !ok:
			user = authn.User{
				Name: expiredUserPrefix + id.Resource + ":" + id.Name, Groups: []string{authn.GroupBootstrappers, expiredGroup},
			}
		}
		user.Extra = map[string][]string{proofExtra: {base64.StdEncoding.EncodeToString(leaf.Raw)}}
		return user, true, nil
	})
}

func requestsCertificate(r *http.Request) bool {
	dir, name := path.Split(r.URL.Path)
	return (r.Method == http.MethodPost && r.URL.Path == requestsPath) ||
		(r.Method == http.MethodGet && dir == requestsPath+"/" && name != "")
}

// provenInstance returns the instance that the requester has proved to be, under the name that it asks for, or "". It checks the
// certificate again, since it may have been revoked while the request was held.
func (p *Registry) provenInstance(req *csr, asked agentapi.ID) (instance string, lapsed bool) {
	der, _ := base64.StdEncoding.DecodeString(strings.Join(req.Spec.Extra[proofExtra], "")) // if that fails, so does parsing
	leaf, err := x509.ParseCertificate(der)
	if err != nil || leaf.Subject.CommonName != asked.User() || !p.Credentials.OnlyExpired(leaf) {
		return "", false
	}
	id, _ := agentapi.Parse(leaf.Subject.CommonName, leaf.Subject.Organization)
	return id.Instance, p.Credentials.Lapsed(leaf)
}
