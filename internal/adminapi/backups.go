package adminapi

// BackupList is the content of a storage of backups. T has the fields of controlplane.StoredBackup.
type BackupList[T any] struct {
	Items []T `json:"items"`

	// Lineage has the IDs of the clusters that the server's was restored from, and then its own. Earlier releases omit it.
	Lineage []string `json:"lineage,omitempty"`
}
