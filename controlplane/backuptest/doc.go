// Package backuptest tests implementations of controlplane.BackupStorage.
//
//	func TestStorage(t *testing.T) {
//		backuptest.Run(t, func(t *testing.T) controlplane.BackupStorage { return newEmptyStorage(t) })
//	}
package backuptest
