// Command loop compares package reconcile with client-go's rate-limiting work queue and the usual Get, Forget and Done workers.
// Both sides get the same keys from one goroutine and call the same function, which only counts. Neither has metrics or logs.
// They take turns in each round, and a ratio is the median of the rounds' ratios; above 1, Keelson is faster.
//
//	go -C bench run ./loop
package main
