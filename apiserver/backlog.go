package apiserver

// InitialEvents returns how many objects the watch has yet to send before it follows changes. It is the reader's, as Next is.
func (w *watcher) InitialEvents() int { return len(w.initial) }

// InitialEvents is that of the watcher whose events are converted.
func (c converting) InitialEvents() int { return c.Buffered.(*watcher).InitialEvents() }
