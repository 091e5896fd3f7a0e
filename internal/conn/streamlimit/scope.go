package streamlimit

import (
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Scope identifies the limit that has rejected a stream. It is empty in the errors of release 2ca0ad0b.
type Scope string

// The first three are the fixed limits on the streams to one machine. The others are a Table's Capacity, or a share of it.
const (
	User          Scope = "user"
	Unit          Scope = "unit"
	Machine       Scope = "machine"
	MachineMemory Scope = "machine's memory"
	MemberMemory  Scope = "control plane's memory"
)

const scopeCause metav1.CauseType = "StreamLimit"

// Exceeded returns the error of Take with a message. It has no Retry-After, because streams last long and clients would hide it meanwhile.
func (s Scope) Exceeded(message string) error {
	err := apierrors.NewTooManyRequests(message, 0)
	err.ErrStatus.Details.Causes = []metav1.StatusCause{{Type: scopeCause, Message: string(s)}}
	return err
}

// ScopeOf returns the Scope of an error, even after the error has passed through the API.
func ScopeOf(err error) Scope {
	cause, _ := apierrors.StatusCause(err, scopeCause)
	return Scope(cause.Message)
}
