// Package resume decides how a list and a watch continue after their stream has ended. Informers and client.Typed.ListAndWatch share it.
//
// An attempt lists, if it has to, and then follows one stream to its end. [Attempts] says whether the next one lists, and when it begins.
// A [Position] says from which revision it watches otherwise, and which of its events are new. Neither is safe for concurrent use.
package resume
