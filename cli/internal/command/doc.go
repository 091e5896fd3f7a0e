// Package command implements the commands of packages cli and clustercli that run or operate a control plane. It builds on package cmdline.
//
// server runs until its context is canceled. The remote commands know the cluster only through its HTTPS API, as the caller. backup
// verify, backup restore and member recover work on files.
package command

// Tested in cli.
