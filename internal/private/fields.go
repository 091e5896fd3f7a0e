package private

// Fields holds a struct T of private fields.
type Fields[T any] struct{ value T }

func (f *Fields[T]) privateFields() *T { return &f.value }

// Of returns the private fields of a struct that embeds [Fields].
func Of[T any](holder interface{ privateFields() *T }) *T { return holder.privateFields() }
