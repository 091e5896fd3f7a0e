package rungroup

// IsClosed reports whether a channel that carries no values is closed.
func IsClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Notify wakes the receiver of a buffered channel. It does nothing if c is nil or full.
func Notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
