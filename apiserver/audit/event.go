package audit

import (
	"encoding/json"
	"fmt"

	authenticationv1 "k8s.io/api/authentication/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Event is one line of the log.
type Event struct {
	metav1.TypeMeta `json:",inline"`

	Level                    Level                      `json:"level"`
	AuditID                  types.UID                  `json:"auditID"` // all events of a request have the same
	Stage                    Stage                      `json:"stage"`
	RequestURI               string                     `json:"requestURI"`
	Verb                     string                     `json:"verb"`
	User                     authenticationv1.UserInfo  `json:"user"`
	ImpersonatedUser         *authenticationv1.UserInfo `json:"impersonatedUser,omitempty"`
	AuthenticationMetadata   *AuthenticationMetadata    `json:"authenticationMetadata,omitempty"`
	SourceIPs                []string                   `json:"sourceIPs,omitempty"` // none for a client in the server's process
	UserAgent                string                     `json:"userAgent,omitempty"`
	ObjectRef                *ObjectReference           `json:"objectRef,omitempty"`
	ResponseStatus           *metav1.Status             `json:"responseStatus,omitempty"`
	RequestObject            json.RawMessage            `json:"requestObject,omitempty"`
	ResponseObject           json.RawMessage            `json:"responseObject,omitempty"`
	RequestReceivedTimestamp metav1.MicroTime           `json:"requestReceivedTimestamp"`
	StageTimestamp           metav1.MicroTime           `json:"stageTimestamp"`
	Annotations              map[string]string          `json:"annotations,omitempty"`
}

// AuthenticationMetadata describes how a request was authenticated.
type AuthenticationMetadata struct {
	// ImpersonationConstraint is the verb that allowed a constrained impersonation, such as impersonate:user-info.
	ImpersonationConstraint string `json:"impersonationConstraint,omitempty"`
}

// ObjectReference is what a request is about.
type ObjectReference struct {
	Resource        string    `json:"resource,omitempty"`
	Namespace       string    `json:"namespace,omitempty"`
	Name            string    `json:"name,omitempty"`
	UID             types.UID `json:"uid,omitempty"`
	APIGroup        string    `json:"apiGroup,omitempty"`
	APIVersion      string    `json:"apiVersion,omitempty"`
	ResourceVersion string    `json:"resourceVersion,omitempty"`
	Subresource     string    `json:"subresource,omitempty"`
}

// body is what was sent or came back, until it is encoded: a patch, a Status, an object, or a list.
type body struct {
	raw    []byte
	kind   *kind.Kind
	obj    kind.Instance
	items  []kind.Instance
	list   bool
	meta   metav1.ListMeta
	status *metav1.Status
}

func (b *body) encode(omitManaged bool) (json.RawMessage, error) {
	one := func(obj kind.Instance) (json.RawMessage, error) {
		obj = b.kind.Copy(obj) // it may be shared, and encoding stamps it
		if omitManaged {
			obj.SetManagedFields(nil)
		}
		return b.kind.EncodeJSON(obj)
	}
	switch {
	case b == nil:
		return nil, nil
	case b.raw != nil:
		if json.Valid(b.raw) {
			return b.raw, nil
		}
		return json.Marshal(string(b.raw)) // an apply in YAML
	case b.status != nil:
		return json.Marshal(b.status)
	case !b.list:
		return one(b.obj)
	}
	items := make([]json.RawMessage, len(b.items))
	for i, obj := range b.items {
		var err error
		if items[i], err = one(obj); err != nil {
			return nil, fmt.Errorf("item %d: %w", i, err)
		}
	}
	return json.Marshal(map[string]any{"kind": b.kind.ListName, "apiVersion": b.kind.APIVersion(), "metadata": b.meta, "items": items})
}
