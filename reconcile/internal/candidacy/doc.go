// Package candidacy tells an election why a loop resigns, which the signature of reconcile.LeadFunc cannot.
//
// Loops that share an election need the difference. One that stops leaves the term to the others. One that is unfit to lead must end the
// term for all of them, or no standby could take over its work. That is impossible if one of them cannot resign.
package candidacy
