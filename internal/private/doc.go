// Package private gives an exported struct fields that all packages of this module can reach, and no other module can.
//
// The struct embeds [Fields] under an unexported alias, which keeps the fields out of its API and its documentation:
//
//	type Config struct {
//		Server string
//		privateConfig
//	}
//
//	type privateConfig = private.Fields[struct {
//		// ObserveDate is called with the server's time.
//		// Hidden: a Config.Transport sees the same header.
//		ObserveDate func(time.Time)
//	}]
//
// Any package then writes private.Of(&cfg).ObserveDate. The fields are copied and compared with the struct, like any others.
//
// Use it only for wiring that no application needs. An application's plugin, driver or controller must be able to do everything that a
// built-in one can. So each field's comment has a sentence, after "Hidden:", on why no application needs it, or what it uses instead.
package private
