package membody

import "bytes"

// Body is a response that never blocks and holds no resources.
type Body struct{ bytes.Reader }

// New returns a Body that reads data, which must not change afterwards.
func New(data []byte) *Body { return &Body{*bytes.NewReader(data)} }

// Close does nothing.
func (*Body) Close() error { return nil }
