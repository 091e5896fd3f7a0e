// Package dialog exchanges many small messages within one HTTP request. Agents send their heartbeats this way, because a request for each
// costs several times the CPU. The request is authorized and audited only when it begins.
//
// The client sends a POST and keeps its body open. Each line of the body is a message, and the server responds to each with one line, in
// order. An empty line from the server is a signal, which it may send at any time after its first response. A line that begins with "!" is
// a notice: a signal with content. Clients of release 2ca0ad0b would mistake it for a response, so a client must ask for notices.
//
// If the first message fails, so does the request, with a status. If a later one fails, the server ends the dialog. [Client] then repeats
// that message as the first of a new dialog, so messages must be safe to repeat.
package dialog
