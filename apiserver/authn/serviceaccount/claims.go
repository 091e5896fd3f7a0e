package serviceaccount

import (
	"github.com/go-jose/go-jose/v4/jwt"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/authn"
)

// claims are those that a token has beside the registered ones. Source: kube-apiserver's tokens.
type claims struct {
	Kubernetes bound `json:"kubernetes.io,omitempty"`
}

// audiences overrides the registered claim, in which go-jose writes a single audience as a string. kube-apiserver always writes an array, and
// clients such as Istio decode nothing else.
type audiences struct {
	Audiences []string `json:"aud,omitempty"`
}

// bound says whose a token is and what it was made for.
type bound struct {
	Namespace string `json:"namespace,omitempty"`
	Account   ref    `json:"serviceaccount,omitempty"`
	Pod       *ref   `json:"pod,omitempty"`
	Secret    *ref   `json:"secret,omitempty"`
	Node      *ref   `json:"node,omitempty"` // of the pod, or without a pod what the token was made for

	WarnAfter *jwt.NumericDate `json:"warnafter,omitempty"` // the requested expiration of an extended token
}

type ref struct {
	Name string `json:"name,omitempty"`
	UID  string `json:"uid,omitempty"`
}

// legacy are the claims of a token in a Secret, which has no end.
type legacy struct {
	Namespace  string `json:"kubernetes.io/serviceaccount/namespace,omitempty"`
	SecretName string `json:"kubernetes.io/serviceaccount/secret.name,omitempty"`
	Account    string `json:"kubernetes.io/serviceaccount/service-account.name,omitempty"`
	AccountUID string `json:"kubernetes.io/serviceaccount/service-account.uid,omitempty"`
}

// content is all that a token says.
type content struct {
	jwt.Claims
	claims
	legacy
}

// user is whom the token stands for.
func (c *content) user(account *corev1.ServiceAccount) authn.User {
	u := authn.Authenticated(authn.User{
		Name: authn.ServiceAccount(account.Namespace, account.Name), UID: string(account.UID),
		Groups: authn.AccountGroups(account.Namespace),
	})
	extra := map[string][]string{}
	add := func(key, value string) {
		if value != "" {
			extra[key] = []string{value}
		}
	}
	if c.ID != "" {
		add(authn.ExtraCredential, "JTI="+c.ID)
	}
	if pod := c.Kubernetes.Pod; pod != nil {
		add(authn.ExtraPodName, pod.Name)
		add(authn.ExtraPodUID, pod.UID)
	}
	if node := c.Kubernetes.Node; node != nil {
		add(authn.ExtraNodeName, node.Name)
		add(authn.ExtraNodeUID, node.UID)
	}
	if len(extra) > 0 {
		u.Extra = extra
	}
	return u
}
