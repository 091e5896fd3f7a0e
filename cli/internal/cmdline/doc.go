// Package cmdline is the part of the command line that links no control plane: the execution of a tree of commands, its flags and output,
// what long-running commands share, and the commands agent and version. Packages cli, clustercli and agentcli are built on it.
//
// A long-running command runs until its context is canceled. It takes its flags from the command line, the environment and a config
// file, in that order of precedence.
//
// Results go to standard output. Progress, questions and advice go to standard error.
package cmdline

// Tested in cli.
