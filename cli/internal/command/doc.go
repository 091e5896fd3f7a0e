// Package command implements the commands of packages cli and clustercli.
//
// server and agent run until their context is canceled, and take their flags from the command line, the environment and a config file,
// in that order of precedence. The remote commands know the cluster only through its HTTPS API, as the caller. backup verify, backup
// restore and member recover work on files.
//
// Results go to standard output. Progress, questions and advice go to standard error.
package command
