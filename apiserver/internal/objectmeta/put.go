package objectmeta

// CreatedByPut is a key in admission.Request.Memory, set if an update creates the object. The request otherwise looks like a create.
type CreatedByPut struct{}
