package openapi

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync"

	openapi_v2 "github.com/google/gnostic-models/openapiv2"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"k8s.io/kube-openapi/pkg/validation/spec"
)

// sections are the members of the v2 document that parts add entries to, with their field numbers in protobuf.
var sections = [...]struct {
	name  string
	field protowire.Number
}{{"paths", 8}, {"definitions", 9}, {"parameters", 10}}

// content is what a part adds to the v2 document.
type content struct {
	paths       map[string]spec.PathItem
	definitions spec.Definitions
	parameters  map[string]spec.Parameter
	foreign     bool // from other servers, so that it may use all of OpenAPI
}

// part is a share of the v2 document. Each form of it is encoded and compressed once, when it is first needed.
type part struct {
	build func(*library) (content, error)
	first bool // its JSON begins without a comma

	mu    sync.Mutex
	forms [Protobuf + 1]*encodedPart
}

type encodedPart struct {
	sections [len(sections)]segment
	sum      [sha256.Size]byte
	names    []string // of the definitions, sorted
}

// workspace holds what one goroutine reuses while it encodes parts.
type workspace struct {
	library *library
	deflater
}

func (p *part) encoded(f Form, w *workspace) (*encodedPart, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.forms[f] != nil {
		return p.forms[f], nil
	}
	c, err := p.build(w.library)
	if err != nil {
		return nil, err
	}
	var data [len(sections)][]byte
	if f == Protobuf {
		data, err = c.protobuf()
	} else {
		data, err = c.json(p.first)
	}
	if err != nil {
		return nil, fmt.Errorf("openapi: encode v2: %w", err)
	}
	e, sum := &encodedPart{names: slices.Sorted(maps.Keys(c.definitions))}, sha256.New()
	for i := range data {
		_, _ = sum.Write(data[i])
		if e.sections[i], err = w.deflate(data[i]); err != nil {
			return nil, err
		}
	}
	sum.Sum(e.sum[:0])
	p.forms[f] = e
	return e, nil
}

// json returns the entries of each section, without the braces around them.
func (c content) json(first bool) (out [len(sections)][]byte, err error) {
	for i, section := range []any{c.paths, c.definitions, c.parameters} {
		data, err := json.Marshal(section)
		if err != nil {
			return out, err
		}
		switch {
		case string(data) == "null", string(data) == "{}":
		case first, sections[i].name == "parameters": // only one part has them
			out[i] = data[1 : len(data)-1]
		default:
			data[0] = ','
			out[i] = data[:len(data)-1]
		}
	}
	return out, nil
}

// protobuf returns the entries of each section. They are repeated fields, so that those of several parts can be concatenated.
func (c content) protobuf() (out [len(sections)][]byte, err error) {
	convert := gnosticDocument
	if c.foreign {
		convert = parsedDocument
	}
	doc, err := convert(c)
	if err != nil {
		return out, err
	}
	for i, section := range []proto.Message{doc.GetPaths(), doc.GetDefinitions(), doc.GetParameters()} {
		if out[i], err = proto.Marshal(section); err != nil {
			return out, err
		}
	}
	return out, nil
}

// parsedDocument converts any content with gnostic's parser, which is many times slower than gnosticDocument.
func parsedDocument(c content) (*openapi_v2.Document, error) {
	doc := skeleton("v0.0.0")
	doc.Paths, doc.Definitions, doc.Parameters = &spec.Paths{Paths: c.paths}, c.definitions, c.parameters
	return parseV2(doc)
}

func parseV2(doc *spec.Swagger) (*openapi_v2.Document, error) {
	data, err := json.Marshal(doc)
	if err != nil {
		return nil, err
	}
	return openapi_v2.ParseDocument(data)
}

// skeleton is the v2 document with empty sections.
func skeleton(version string) *spec.Swagger {
	return &spec.Swagger{SwaggerProps: spec.SwaggerProps{
		Swagger: "2.0", Info: info(version), Paths: &spec.Paths{},
		SecurityDefinitions: spec.SecurityDefinitions{"BearerToken": &spec.SecurityScheme{SecuritySchemeProps: spec.SecuritySchemeProps{
			Type: "apiKey", Name: "authorization", In: "header", Description: "Bearer Token authentication",
		}}},
		Security: []map[string][]string{{"BearerToken": {}}},
	}}
}

// head returns what precedes the sections in the v2 document.
func head(version string, f Form) ([]byte, error) {
	doc := skeleton(version)
	if f == Protobuf {
		parsed, err := parseV2(doc)
		if err != nil {
			return nil, err
		}
		parsed.Paths = nil
		return proto.Marshal(parsed)
	}
	data, err := json.Marshal(struct {
		Swagger             string                   `json:"swagger"`
		Info                *spec.Info               `json:"info"`
		SecurityDefinitions spec.SecurityDefinitions `json:"securityDefinitions"`
		Security            []map[string][]string    `json:"security"`
	}{doc.Swagger, doc.Info, doc.SecurityDefinitions, doc.Security})
	return bytes.TrimSuffix(data, []byte("}")), err
}

// newV2 returns the v2 document that consists of the given parts.
func (d *Documents) newV2(parts func(*workspace) ([]*part, error)) *Document {
	encode := func(f Form, w *workspace) ([]*encodedPart, error) {
		all, err := parts(w)
		if err != nil {
			return nil, err
		}
		out := make([]*encodedPart, len(all))
		for i, p := range all {
			if out[i], err = p.encoded(f, w); err != nil {
				return nil, err
			}
		}
		return out, nil
	}
	return &Document{
		shelf: d.shelf,
		content: func(l *library) ([]byte, error) {
			all, err := encode(Protobuf, &workspace{library: l}) // the form that client-go asks for
			sums := []byte(d.version)
			for _, e := range all {
				sums = append(sums, e.sum[:]...)
			}
			return sums, err
		},
		compress: func(f Form) ([]byte, error) {
			w := &workspace{library: &library{}}
			all, err := encode(f, w)
			if err != nil {
				return nil, err
			}
			return concatenate(d.version, f, all, w)
		},
	}
}

// concatenate writes the compressed v2 document without decompressing its parts.
func concatenate(version string, f Form, parts []*encodedPart, w *workspace) ([]byte, error) {
	glue, err := head(version, f)
	if err != nil {
		return nil, fmt.Errorf("openapi: encode v2: %w", err)
	}
	var segments []segment
	for i, section := range sections {
		size := 0
		for _, p := range parts {
			size += p.sections[i].size
		}
		if size == 0 {
			continue
		}
		if f == Protobuf {
			glue = protowire.AppendVarint(protowire.AppendTag(glue, section.field, protowire.BytesType), uint64(size))
		} else {
			glue = append(glue, `,"`+section.name+`":{`...)
		}
		s, err := w.deflate(glue)
		if err != nil {
			return nil, err
		}
		segments, glue = append(segments, s), nil
		for _, p := range parts {
			segments = append(segments, p.sections[i])
		}
		if f == JSON {
			glue = []byte("}")
		}
	}
	if f == JSON {
		glue = append(glue, '}')
	}
	last, err := w.deflate(glue)
	if err != nil {
		return nil, err
	}
	return gzipOf(append(segments, last)), nil
}
