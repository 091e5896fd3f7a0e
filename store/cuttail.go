package store

// warnOfCut logs that the log store has dropped its last write when it was opened.
func (d *durable) warnOfCut() {
	if d.files == nil {
		return
	}
	if logs, ok := d.files.Store.(interface{ Cut() error }); ok && logs.Cut() != nil {
		d.store.cfg.Logger.Sugar().Warnf("the last write to the log was dropped: %v. That is harmless if a crash interrupted the write; "+
			"if the disk has corrupted it since, it may have been acknowledged", logs.Cut())
	}
}
