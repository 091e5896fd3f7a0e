package https

import (
	"errors"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/keelson-dev/keelson/internal/yamlfile"
)

const rereadTokenAfter = time.Minute // as in client-go

// tokenFile follows the tokenFile of a kubeconfig. It keeps the last token that it could read.
type tokenFile struct {
	path string
	last atomic.Pointer[readToken]
}

type readToken struct {
	token string
	at    time.Time
}

func newTokenFile(path, token string) *tokenFile {
	f := &tokenFile{path: path}
	f.last.Store(&readToken{token, time.Now()})
	return f
}

func (f *tokenFile) token() string {
	last := f.last.Load()
	if time.Since(last.at) < rereadTokenAfter {
		return last.token
	}
	token, err := readTokenFile(f.path, os.ReadFile)
	if err != nil {
		token = last.token
	}
	f.last.Store(&readToken{token, time.Now()})
	return token
}

func readTokenFile(name string, read func(string) ([]byte, error)) (string, error) {
	data, err := read(name)
	if err != nil {
		return "", err
	}
	text, err := yamlfile.Text(data)
	if err != nil {
		return "", err
	}
	token := strings.TrimSpace(string(text))
	if token == "" || strings.Contains(token, "\n") {
		return "", errors.New("want a file with a token on one line")
	}
	return token, nil
}
