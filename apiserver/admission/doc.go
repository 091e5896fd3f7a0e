// Package admission lets others have a say in every write before it is stored. A [Plugin] has two functions, either of which
// may be nil: Mutate may change the object, Validate may only refuse it.
//
//	quota := admission.Plugin{Name: "quota", Validate: func(ctx context.Context, r *admission.Request) error {
//		if r.Kind.Is(kind.Pod.Kind()) && tooMany(r.Namespace) {
//			return admission.Forbidden(r, "the namespace has no room for another pod")
//		}
//		return nil
//	}}
//
// # Order and repetition
//
// A [Chain] runs in order and stops at the first error. All Mutate functions run first; then the server defaults, prepares and
// validates the object; then all Validate functions run. A plugin that changed what those before it have seen calls
// [Request.Again]: then all Mutate functions run once more, and no third time. A plugin that calls [Request.Postpone] runs after that.
//
// The deletes of a deletecollection pass the chain one at a time, and the first rejection stops them. Their writes overlap, unless a
// plugin calls [Request.AwaitEarlier].
//
// One write may run the chain several times: after a conflict with another writer, after a generated name was taken, after a
// claim (kind.Strategy.Claims) was taken. So a plugin must not count or allocate outside the object; what it picks becomes fact
// only through the store's transaction.
//
// # What is asked about
//
// Creates, updates (patches are updates), and deletes of each object, whether they come from the network or from this process.
// Of subresources, plugins see what they are sent: a Scale, a Binding, an Eviction; the change of the object that follows from it
// is not asked about again. Streams to running containers are asked about with the verb [Connect]. Reviews, such as a SubjectAccessReview, are answered
// and write nothing: nobody is asked about them, webhooks for them among those.
//
// Requests to a kind.Handler have the verb [Connect] too, but reach only a plugin's Call function.
//
// # Errors
//
// An error that is an API status is returned to the client as it is; any other becomes 403 Forbidden with the plugin's
// name. Warnings reach the user either way.
//
// # Ownership
//
// Object belongs to the request and may be changed or replaced by Mutate. Old is shared with every reader and must not be
// changed. Functions are called from many goroutines at once.
//
// The package knows no server: a plugin that has to read gets a client.Client when it is made.
package admission
