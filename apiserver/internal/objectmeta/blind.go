package objectmeta

// Blind is a key in admission.Request.Memory. The API server sets it if an update or a patch of an RBAC object lacks the UID,
// resourceVersion or creationTimestamp of the stored object, or creates the object. Plugins cannot see that from the request,
// because the server has filled in those fields.
type Blind struct{}
