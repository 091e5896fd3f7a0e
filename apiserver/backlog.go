package apiserver

// InitialEvents returns how many objects the watch has yet to send before it follows changes. Like Next, only the reader may call it.
func (w *watcher) InitialEvents() int { return len(w.initial) }

// InitialEvents forwards to the watcher whose events are converted.
func (c converting) InitialEvents() int { return c.Buffered.(*watcher).InitialEvents() }
