// Command move compares a move of lasting data between two agents with tar piped over loopback, on the same files.
//
// The directory has one large file and many small ones, of 100 bytes to 8 kB, with random content. The member and each agent are processes
// of their own, and the agents are reached through their tunnels. The time of a move is that of the whole call of MoveData: the unit stops,
// its files are copied and synced, and it is ready again.
//
// The reference is "tar -c" and "tar -x" at the two ends of a TCP connection, without encryption, followed by a sync of the file system.
// The two take turns, and each begins after a sync, with the files in the page cache. Each copy is compared with the original by the number
// and the sizes of its files. The ratio is the median of those of the rounds, and above 1, the move is faster.
//
// Memory is resident, and the peak is the maximum during any move. To see that it does not depend on the data, change -large and -files.
// The temporary directory needs three times the space of the data.
package main
