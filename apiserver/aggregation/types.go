package aggregation

import (
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/internal/protobuf"
)

// Group and Version are where APIServices are served: apiregistration.k8s.io/v1.
const (
	Group         = "apiregistration.k8s.io"
	servedVersion = "v1"
)

// Available is the condition that says whether the server behind an APIService answers.
const Available = "Available"

// APIService is apiregistration.k8s.io/v1's: it says who serves a version of a group. The types and tags of this file are those of the API.
type APIService struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty" protobuf:"bytes,1,opt,name=metadata"`

	Spec   Spec   `json:"spec,omitempty" protobuf:"bytes,2,opt,name=spec"`
	Status Status `json:"status,omitempty" protobuf:"bytes,3,opt,name=status"`
}

// OpenAPIModelName is the name that the schema has upstream.
func (APIService) OpenAPIModelName() string {
	return "io.k8s.kube-aggregator.pkg.apis.apiregistration.v1.APIService"
}

// protobufForm is the one in which client-go's clients send APIServices.
var protobufForm = sync.OnceValue(protobuf.New[APIService])

// Marshal gives the protobuf form.
func (s *APIService) Marshal() ([]byte, error) { return protobufForm().Marshal(s) }

// Unmarshal reads the protobuf form.
func (s *APIService) Unmarshal(data []byte) error { return protobufForm().Unmarshal(data, s) }

// Spec says where a version of a group is served.
type Spec struct {
	Service               *ServiceReference `json:"service,omitempty" protobuf:"bytes,1,opt,name=service"` // nil: by the server that has the object
	Group                 string            `json:"group,omitempty" protobuf:"bytes,2,opt,name=group"`
	Version               string            `json:"version,omitempty" protobuf:"bytes,3,opt,name=version"`
	InsecureSkipTLSVerify bool              `json:"insecureSkipTLSVerify,omitempty" protobuf:"varint,4,opt,name=insecureSkipTLSVerify"`
	CABundle              []byte            `json:"caBundle,omitempty" protobuf:"bytes,5,opt,name=caBundle"`                // PEM; none: the system's roots
	GroupPriorityMinimum  int32             `json:"groupPriorityMinimum" protobuf:"varint,7,opt,name=groupPriorityMinimum"` // the group's place in discovery, highest first
	VersionPriority       int32             `json:"versionPriority" protobuf:"varint,8,opt,name=versionPriority"`           // the version's place in its group
}

// ServiceReference names a Service of the cluster.
type ServiceReference struct {
	Namespace string `json:"namespace,omitempty" protobuf:"bytes,1,opt,name=namespace"`
	Name      string `json:"name,omitempty" protobuf:"bytes,2,opt,name=name"`
	Port      *int32 `json:"port,omitempty" protobuf:"varint,3,opt,name=port"`
}

// Status is what is known of the server.
type Status struct {
	Conditions []Condition `json:"conditions,omitempty" patchStrategy:"merge" patchMergeKey:"type" protobuf:"bytes,1,rep,name=conditions"`
}

// Condition is one statement about the server.
type Condition struct {
	Type               string                 `json:"type" protobuf:"bytes,1,opt,name=type"`
	Status             metav1.ConditionStatus `json:"status" protobuf:"bytes,2,opt,name=status"`
	LastTransitionTime metav1.Time            `json:"lastTransitionTime,omitempty" protobuf:"bytes,3,opt,name=lastTransitionTime"`
	Reason             string                 `json:"reason,omitempty" protobuf:"bytes,4,opt,name=reason"`
	Message            string                 `json:"message,omitempty" protobuf:"bytes,5,opt,name=message"`
}

// available is the condition of that type, or nil.
func (s *APIService) available() *Condition {
	for i := range s.Status.Conditions {
		if s.Status.Conditions[i].Type == Available {
			return &s.Status.Conditions[i]
		}
	}
	return nil
}

// setAvailable writes the condition; its time is that of the last change of its status.
func (s *APIService) setAvailable(c Condition) {
	c.Type = Available
	old := s.available()
	switch {
	case old == nil:
		s.Status.Conditions = append(s.Status.Conditions, c)
		return
	case old.Status == c.Status:
		c.LastTransitionTime = old.LastTransitionTime
	}
	*old = c
}
