// Package streamlimit divides the streams to each agent or node among users and units, so that none can take them all.
//
// The handler of a request puts a [Claim] into its context, and the code that dials the machine enters it in a [Table]. A member's table
// has the streams that it opens and those that it relays. So the member that has a machine's tunnel counts the streams of all members, and
// direct connections are counted by each member alone. A table also limits the streams to the number that fits in its process's memory.
package streamlimit
