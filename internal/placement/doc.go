// Package placement carries what the scheduler needs to know about declared units and their agents, and what a pod or a node has no
// field for.
//
// The exported types of the scheduler embed an [Attachment] under an unexported name, so none of this is part of their API. [Of]
// reaches it from any package of this module. Attachments of units and targets are read-only once the scheduler has created them.
package placement
