package adminapi

// CARotation has the fields of controlplane.CARotation.
type CARotation struct {
	Step        string `json:"step"`
	Certificate string `json:"certificate,omitempty"`
	Key         string `json:"key,omitempty"`
	Force       bool   `json:"force,omitempty"`
}

// CAStatus has the fields of controlplane.CAStatus.
type CAStatus struct {
	Hash    string   `json:"hash"`
	Step    string   `json:"step,omitempty"`
	Other   string   `json:"other,omitempty"`
	Waiting []string `json:"waiting,omitempty"`
}
