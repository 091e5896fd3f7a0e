package footprint

import (
	"bytes"
	"strings"
)

// perNode is what converting one node of YAML to JSON takes, in bytes.
const perNode = 300

// Stream describes a YAML stream. It may overstate, but never understates.
type Stream struct {
	Nodes   int  // without those that aliases repeat
	Aliases bool // it has an alias
	Markers bool // it has a document marker after the first node

	length int
}

// Cost is the memory that converting the stream to JSON needs, in bytes, unless it has aliases.
func (s Stream) Cost() int64 { return s.NodeCost() + (copies+textCopies)*int64(s.length) }

// NodeCost is the part of Cost that is not for text.
func (s Stream) NodeCost() int64 { return perNode * int64(s.Nodes) }

// YAML counts the nodes of a stream. Scalars are skipped by the rules of the parser, libyaml's, so that a file within a ConfigMap is one
// node. From the first rare construct on, such as a tag or an explicit key, every character that could start nodes counts.
func YAML(data []byte) Stream {
	l := yamlLexer{data: data, key: -1, Stream: Stream{length: len(data)}}
	if hasPlainLines(data) {
		for l.skipSpace() && l.token() {
		}
	}
	rest := data[l.at:]
	for _, c := range rest {
		if strings.IndexByte(",[{:-?", c) >= 0 {
			l.Nodes += 3 // a mapping, a key and a value
		}
	}
	l.Nodes += 2 // the document, and a scalar that nothing precedes
	l.Aliases = l.Aliases || bytes.IndexByte(rest, '*') >= 0
	l.Markers = l.Markers || bytes.Contains(rest, []byte("---")) || bytes.Contains(rest, []byte("..."))
	return l.Stream
}

// hasPlainLines reports whether all lines end with LF or CRLF, and there is no byte order mark.
func hasPlainLines(data []byte) bool {
	for _, special := range []string{"\u0085", "\u2028", "\u2029", "\ufeff"} {
		if bytes.Contains(data, []byte(special)) {
			return false
		}
	}
	return bytes.Count(data, []byte("\r")) == bytes.Count(data, []byte("\r\n"))
}

// yamlLexer tracks the part of the parser's state that determines where a scalar ends.
type yamlLexer struct {
	Stream

	data    []byte
	at      int
	line    int    // where the current line starts
	key     int    // the column of the node on this line that a colon would turn into a key, or -1
	indents []int  // the columns of the open block collections
	flows   []byte // the brackets of the open flow collections
}

// peek returns the byte at an offset, and a line break beyond the end.
func (l *yamlLexer) peek(offset int) byte {
	if l.at+offset >= len(l.data) {
		return '\n'
	}
	return l.data[l.at+offset]
}

func isBlank(c byte) bool { return c == ' ' || c == '\n' || c == '\r' || c == '\t' }

// advance consumes a byte.
func (l *yamlLexer) advance() {
	if l.at++; l.data[l.at-1] == '\n' {
		l.line, l.key = l.at, -1
	}
}

// skipLine stops at the line break.
func (l *yamlLexer) skipLine() {
	for l.peek(0) != '\n' {
		l.at++
	}
}

// skipSpace skips white space and comments, and reports whether a token follows.
func (l *yamlLexer) skipSpace() bool {
	for l.at < len(l.data) {
		switch c := l.peek(0); {
		case c == '#':
			l.skipLine()
		case isBlank(c):
			l.advance()
		default:
			return true
		}
	}
	return false
}

func (l *yamlLexer) indent() int {
	if len(l.indents) == 0 {
		return -1
	}
	return l.indents[len(l.indents)-1]
}

func (l *yamlLexer) atMarker() bool {
	rest := l.data[l.at:]
	return l.at == l.line && (bytes.HasPrefix(rest, []byte("---")) || bytes.HasPrefix(rest, []byte("..."))) && isBlank(l.peek(3))
}

// token consumes one token. It returns false if it cannot be sure how the parser reads it.
func (l *yamlLexer) token() bool {
	column, block := l.at-l.line, len(l.flows) == 0
	for block && l.indent() > column {
		l.indents = l.indents[:len(l.indents)-1]
	}
	switch c := l.peek(0); {
	case len(l.flows)+len(l.indents) > scanDepth:
		return false
	case l.atMarker():
		l.Markers = l.Markers || l.Nodes > 0
		l.indents = l.indents[:0]
		l.at += len("---")
		l.Nodes += 2
		return block
	case c == '-' && isBlank(l.peek(1)):
		return l.collection(column, block)
	case c == ':' && (!block || isBlank(l.peek(1))):
		return l.collection(l.key, block)
	case c == ',' || c == ']' || c == '}':
		return !block && l.flowIndicator(c)
	case c == '|' || c == '>':
		return block && l.blockScalar()
	case strings.IndexByte("?!%@`", c) >= 0:
		return false
	}
	if block && l.key < 0 {
		l.key = column
	}
	l.node()
	return true
}

// collection consumes the dash or the colon of an entry that starts in a column.
func (l *yamlLexer) collection(column int, block bool) bool {
	if block && column < 0 {
		return false
	}
	if block && column > l.indent() {
		l.indents = append(l.indents, column)
		l.Nodes++
	} else if !block && l.flows[len(l.flows)-1] == '[' { // A pair in a sequence is a mapping.
		l.Nodes += 2
	}
	if block {
		l.key = -1
	}
	l.at++
	l.Nodes++ // The value may be empty. If a scalar follows on the same line, it is that value.
	next := bytes.TrimLeft(l.data[l.at:], " ")
	scalarFollows := l.data[l.at-1] == ':' && len(next) > 0 && (next[0] == '"' || isWord(next[0]))
	if scalarFollows {
		l.Nodes--
	}
	return true
}

func isWord(c byte) bool {
	return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c == '_'
}

func (l *yamlLexer) flowIndicator(c byte) bool {
	if l.flows[len(l.flows)-1] == '{' { // The entry may be a key without a value.
		l.Nodes++
	}
	if c != ',' {
		l.flows = l.flows[:len(l.flows)-1]
	}
	l.at++
	return true
}

// node consumes a token that starts a node.
func (l *yamlLexer) node() {
	l.Nodes++
	switch c := l.peek(0); c {
	case '[', '{':
		l.flows = append(l.flows, c)
		l.at++
	case '&', '*':
		l.Aliases = l.Aliases || c == '*'
		for l.at++; isWord(l.peek(0)) || l.peek(0) == '-'; {
			l.at++
		}
	case '"', '\'':
		l.quotedScalar(c)
	default:
		l.plainScalar()
	}
}

func (l *yamlLexer) quotedScalar(quote byte) {
	for l.at++; l.at < len(l.data); l.advance() {
		c := l.peek(0)
		escape := l.at+1 < len(l.data) && ((quote == '"' && c == '\\') || (quote == '\'' && c == quote && l.peek(1) == quote))
		switch {
		case escape:
			l.at++
		case c == quote:
			l.at++
			return
		}
	}
}

// plainScalar consumes words, which may continue on lines that are indented more than the collection around them.
func (l *yamlLexer) plainScalar() {
	block := len(l.flows) == 0
	for l.at++; ; {
		for c := l.peek(0); !isBlank(c); c = l.peek(0) {
			indicator := (c == ':' && isBlank(l.peek(1))) || (!block && strings.IndexByte(",?[]{}", c) >= 0)
			if indicator {
				return
			}
			l.at++
		}
		for l.at < len(l.data) && isBlank(l.peek(0)) {
			l.advance()
		}
		scalarEnds := l.at == len(l.data) || l.peek(0) == '#' || l.atMarker() || (block && l.at-l.line <= l.indent())
		if scalarEnds {
			return
		}
	}
}

// blockScalar consumes a literal or folded scalar. Unless its header states the indentation, the first line with text does.
func (l *yamlLexer) blockScalar() bool {
	l.Nodes++
	indent, widest := 0, 0
	for l.at++; strings.IndexByte("+-123456789", l.peek(0)) >= 0; l.at++ {
		if c := l.peek(0); c >= '1' {
			indent = max(l.indent(), 0) + int(c-'0')
		}
	}
	for l.skipLine(); l.at < len(l.data); l.skipLine() {
		l.advance()
		for l.peek(0) == ' ' {
			l.at++
		}
		column := l.at - l.line
		widest = max(widest, column)
		if c := l.peek(0); c == '\n' || c == '\r' {
			continue
		}
		if indent == 0 {
			indent = max(widest, l.indent()+1, 1)
		}
		if column < indent {
			break
		}
	}
	return true
}
