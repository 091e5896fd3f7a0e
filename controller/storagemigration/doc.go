// Package storagemigration implements the storage version migrator. A StorageVersionMigration is a one-time request to
// rewrite all objects of a resource in its current storage version.
//
//	err := storagemigration.New(manager, storagemigration.Config{Kinds: server.Kinds, Migrate: migrate})
//
//	kubectl wait --for=condition=Succeeded storageversionmigration/squads
//
// Conditions match Kubernetes: first Running, whose message reports progress, and then Succeeded or Failed. A migration
// that is interrupted, for example by a change of leader, resumes where it stopped. If the resource is not served, the
// controller waits for up to a minute, because its CRD may have been applied together with the migration.
//
// A failed migration names the objects that could not be written and is not retried; create a new one to try again.
// Deleting a migration cancels it.
package storagemigration

// Tested in internal/tests/controllers.
