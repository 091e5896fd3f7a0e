// Package protobuf writes and reads structs in the protobuf form that their tags describe, as Kubernetes' generated code does, for kinds
// whose types are not Kubernetes' own:
//
//	codec := protobuf.New[APIService]()
//	data, err := codec.Marshal(service)
//
// Fields whose types have their own protobuf methods, such as metav1.ObjectMeta, use those methods. A Codec is immutable and safe for
// concurrent use. Creating one takes longer than using it.
package protobuf

// Tested in apiserver.
