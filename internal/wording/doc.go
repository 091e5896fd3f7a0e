// Package wording names Go fields and methods to a program that has no flags.
//
// Write advice for the command line: with flags, and with commands in double quotes. That is the form in which it is stored and sent,
// because a member does not know who will read it, and earlier releases show it as it is. Where a text leaves the library, as an error, a
// log record or a remedy, pass it through the [Style] of the context. Package cli marks its contexts with [WithFlags]; for any other, the
// text is rewritten by the tables in terms.go. A test reads the library's strings, and fails for a flag or a command that they lack.
//
// The texts also contain names and output from users. So a flag is replaced only within a known phrase, and a command of one word only
// after a verb such as "run". That is only a guess, so the message of a problem, which quotes the output of units, is never rewritten.
package wording
