package gated

// MaxObjectBytes is etcd's default limit on a request, and so on a stored object.
const MaxObjectBytes = 1536 << 10
