// Package storageversion decides in which version a member stores one of the application's kinds, while other members run other
// releases of the application.
//
// A binary declares one storage version for a kind, and reads that and the versions that it converts. Each member publishes both in
// its [URL]. A member that publishes nothing is silent: it is assumed to read only the versions in which objects are stored.
//
// A kind is held in another version until every member reads the declared one. The first object that is stored in the declared version
// ends that, even if an old member joins later. So the objects are the only record, which a backup and every release keep right.
//
// The functions are pure. Package apiserver applies their results.
package storageversion
