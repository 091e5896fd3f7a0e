package adminapi

// BackupList is the content of a storage of backups. T has the fields of controlplane.StoredBackup.
type BackupList[T any] struct {
	Items []T `json:"items"`

	// Lineage has the IDs of the clusters from which the server's cluster was restored, and then its own ID. Earlier releases omit it.
	Lineage []string `json:"lineage,omitempty"`
}
