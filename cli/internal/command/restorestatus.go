package command

// diagnoseRestore warns of what a restore holds back. Agents have written parts of the texts.
func (s *report) diagnoseRestore() {
	if len(s.HeldRuns) > 0 {
		s.warn("runs that the restored backup lacks: "+printable(abbreviate(s.HeldRuns)),
			"apply the templates that have changed since the backup, or their sets go back to the old ones")
	}
	if len(s.HeldStarts) > 0 {
		s.warn("units that the restore keeps from starting: "+printable(abbreviate(s.HeldStarts)), `if that lasts, run "explain" for each`)
	}
}
