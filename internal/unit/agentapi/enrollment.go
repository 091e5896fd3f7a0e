package agentapi

// The conditions of an enrollment's CertificateSigningRequest, besides those of Kubernetes. Unlike metadata, its creator cannot set them.
const (
	// HeldCondition means that the request waits for an operator. Its message is the reason.
	HeldCondition = "Held"

	// EnrolledCondition means that the name is claimed. Its reason is the certificate's instance; release 2ca0ad0b uses the message.
	EnrolledCondition = "Enrolled"

	// ServingCondition has a serving certificate for the same key as its message, which saves the three writes of a second request.
	ServingCondition = "ServingCertificate"
)

const (
	// FormerAnnotation is on an agent's object, and holds the Origin of the latest instances that have lost its name, separated by commas.
	FormerAnnotation = "agent.keelson.dev/former-instances"

	// DeletedCause is the type of the cause in the 401 status for a certificate whose enrollment a deletion has ended.
	DeletedCause = "AgentDeleted"
)
