package cmdline

import (
	"errors"

	"k8s.io/apimachinery/pkg/api/resource"
)

// ByteSize is a flag for a number of bytes, written as a Kubernetes quantity.
type ByteSize int64

func (b *ByteSize) String() string {
	return resource.NewQuantity(int64(*b), resource.BinarySI).String()
}
func (b *ByteSize) Type() string { return "size" }

func (b *ByteSize) Set(text string) error {
	q, err := resource.ParseQuantity(text)
	if err != nil || q.CmpInt64(q.Value()) != 0 {
		return errors.New("want whole bytes, such as 500Mi or 2G")
	}
	*b = ByteSize(q.Value())
	return nil
}
