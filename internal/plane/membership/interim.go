package membership

import "net"

// Interim returns a listener that takes the API's connections until the API starts. Closing it leaves the port open.
func (s *Splitter) Interim() net.Listener {
	s.api.wanted.Store(true)
	return interim{&branch{splitter: s, conns: s.api.conns, closed: make(chan struct{})}}
}

type interim struct{ *branch }

func (i interim) Close() error {
	i.closing.Do(func() { close(i.closed) })
	return nil
}
