// Command gateway measures wake-ups, and compares requests through a tunnel with those through httputil.ReverseProxy, in one run.
//
// The control plane syncs every write to disk. It shares this process with the gateway, the clients and two agents, which connect over
// HTTPS and are reached through their tunnels. A unit is a Run function that listens at once, and responds with 100 bytes.
//
// A wake-up is a request for a sleeping unit, timed until its response. All units are woken once at 50 a second, each on schedule whether
// or not earlier ones have finished, and once by 64 callers as fast as they can. Units fall asleep again meanwhile.
//
// Requests go from 32 callers over kept HTTP/1.1 connections to one unit that is awake. The gateway's route reads the unit from the watch
// cache, and the ReverseProxy dials the unit's address. The two take turns, and the ratio is the median of the rounds.
// Further requests go to a set of four units, also as POSTs of 100 bytes with HTTP/2 on both sides.
//
// With -against, the same source is also built with the library of another commit, so it may use only what release 2ca0ad0b has.
package main
