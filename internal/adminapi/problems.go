package adminapi

// The components that begin those lines of Status.Problems for which the command line has advice. A colon follows.
const (
	BackupProblem    = "scheduled backup"
	RetentionProblem = "retention of backups"
	RestoreProblem   = "next restore"
	MisdialProblem   = "second cluster"
)
