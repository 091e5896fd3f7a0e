// Package undecodable keeps an object that a client's Go type cannot hold from failing the list or the watch that contains it.
//
// By default, such an object fails its request with an [*Error]. Under a context from [Allow], the HTTPS client returns a placeholder
// instead: an object of the same Go type that has only the metadata, and for which [Reason] is not nil. A placeholder shows that the
// object exists, what owns it, and its revision. It must never be taken for the object's content, or be written back.
package undecodable
