// Package diskusage measures the disk space of directories that are in use, and whose content it does not trust.
//
// It counts as "du -x" does: allocated blocks only, excluding holes, and each inode once. It follows no symbolic link, and skips entries
// that vanish meanwhile. On systems other than Unix, it adds up the lengths of the files.
//
// Memory does not grow with the number of files, except that a file with hard links is remembered until all of its links have been seen.
package diskusage

// Tested in agent.
