// Package undecodable keeps an object that a client's Go type cannot hold from failing the list or the watch that contains it.
//
// By default, such an object fails its request (over HTTPS, with an [*Error]). Under a context from [Allow], clients return a placeholder
// instead: an object of the same Go type that has only the metadata, and for which [Reason] is not nil. A placeholder shows that the object
// exists, what owns it, and its revision. It must never be mistaken for the object's content, or be passed to an update. Only Mutate and
// MutateStatus may write one, since they send the stored object with nothing but the change.
package undecodable
