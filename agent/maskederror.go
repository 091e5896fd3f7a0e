package agent

// maskedError is an error of the application, whose text has no secrets. A status, an event and the agent's log need no permission to read
// Secrets, so every error that enters the agent is wrapped, before anything could shorten a secret in it.
type maskedError struct {
	text string
	err  error
}

func (e *maskedError) Error() string { return e.text }
func (e *maskedError) Unwrap() error { return e.err }

// mask replaces an error that has secrets of the unit.
func (e *taskEnv) mask(err *error) {
	if *err == nil {
		return
	}
	text := (*err).Error()
	if masked := e.output.Masked(text); masked != text {
		*err = &maskedError{text: masked, err: *err}
	}
}
