// Package volumeprotection keeps volumes from being deleted under those who use them: a claim that is deleted stays, terminating, as long as a
// pod that was placed on a node refers to it, a volume as long as it is bound to a claim, and a VolumeAttributesClass as long as a claim or a volume
// names it. A deleted pod that only finalizers keep no longer protects the claims of its ephemeral volumes.
//
//	err := volumeprotection.New(manager)
//
// They have a finalizer for that, from their creation on where the admission plugin of package builtin is used (ProtectVolumes); the controller
// gives it to those that came without, and takes it away when nobody uses them any more. Names and rules are Kubernetes' own.
package volumeprotection

// Tested in internal/tests/controllers.
