// Package protobuf writes and reads structs in the protobuf form that their tags describe, as Kubernetes' generated code does, for kinds
// whose types are not Kubernetes' own:
//
//	codec := protobuf.New[APIService]()
//	data, err := codec.Marshal(service)
//
// Fields of types that have methods of their own for it, such as metav1.ObjectMeta, are left to them. A Codec is immutable and safe for
// concurrent use. Making one takes longer than using it.
package protobuf
