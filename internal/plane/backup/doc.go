// Package backup writes, verifies and restores backups of a control plane, and keeps scheduled ones in a storage.
//
// A backup is a gzip stream that holds one line of JSON, with the format's name and version, and then a snapshot of the store. The store
// has everything that a new machine needs: objects, CAs, signing keys and network ranges. With a passphrase, the stream is encrypted
// in the age format (https://age-encryption.org/v1), so that the age command can decrypt it too.
package backup

// Tested in controlplane.
