package main

import (
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/internal/yamlfile"
)

// parseTokens reads the content of --token-auth-file. Its errors quote no token.
func parseTokens(data []byte) (map[string]authn.User, error) {
	text, err := yamlfile.Text(data)
	if err != nil {
		return nil, err
	}
	reader := csv.NewReader(bytes.NewReader(text))
	reader.FieldsPerRecord = -1
	tokens := map[string]authn.User{}
	for {
		record, err := reader.Read()
		if errors.Is(err, io.EOF) {
			return tokens, nil
		}
		if err != nil {
			return nil, err
		}
		line, _ := reader.FieldPos(0)
		switch {
		case strings.TrimSpace(strings.Join(record, "")) == "": // an empty row of a spreadsheet
			continue
		case len(record) < 3:
			return nil, fmt.Errorf("line %d has %d fields: want a token, a user and a uid, separated by commas", line, len(record))
		case len(record) > 4 && strings.Join(record[4:], "") != "":
			return nil, fmt.Errorf(`line %d has %d fields: want at most 4, with several groups in quotes, such as "a,b"`, line, len(record))
		case record[0] == "":
			return nil, fmt.Errorf("line %d: the token is empty", line)
		}
		user := authn.User{Name: record[1], UID: record[2]}
		if len(record) > 3 && record[3] != "" {
			user.Groups = strings.Split(record[3], ",")
		}
		if other, ok := tokens[record[0]]; ok && !reflect.DeepEqual(other, user) {
			return nil, fmt.Errorf("line %d: an earlier line gives the same token to %q: want each token once", line, other.Name)
		}
		tokens[record[0]] = user
	}
}
