package command

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/cli/internal/cmdline"
)

const outputFormats = "wide, json, yaml, name or jsonpath=TEMPLATE"

// outputFormat is the --output of get. The zero value is a table.
type outputFormat struct {
	name       string
	template   template
	readsItems bool // the template is for a list
}

var itemsAction = regexp.MustCompile(`\{\s*(range\s*)?\$?\.items\b`)

func (f *outputFormat) String() string { return f.name }
func (f *outputFormat) Type() string   { return "format" }
func (f *outputFormat) isTable() bool  { return f.name == "" || f.name == "wide" }

func (f *outputFormat) Set(value string) (err error) {
	switch name, text, _ := strings.Cut(value, "="); {
	case slices.Contains([]string{"", "wide", "json", "yaml", "name"}, value):
		f.name = value
	case name == "jsonpath" && text != "":
		f.name, f.readsItems = name, itemsAction.MatchString(text)
		f.template, _, err = parseTemplate(text, false)
	default:
		err = errors.New("want " + outputFormats)
	}
	return err
}

// printer prints objects as kubectl get does.
type printer struct {
	out                                io.Writer
	format                             outputFormat
	noHeaders, withNamespace, withType bool
	withLabels                         bool

	started bool  // the current table or stream of documents has begun
	widths  []int // of the current table's columns, which never shrink
}

// printList prints a table for each section, or else one List.
func (p *printer) printList(sections []section) error {
	if p.format.isTable() || p.format.name == "name" {
		for i, s := range sections {
			if i > 0 && p.format.isTable() && !p.noHeaders {
				fmt.Fprintln(p.out)
			}
			p.started, p.widths = false, nil
			if err := p.printEach(s); err != nil {
				return err
			}
		}
		return nil
	}
	items := []any{}
	for _, s := range sections {
		for _, item := range s.Rows {
			items = append(items, withoutManagedFields(item.Object))
		}
	}
	var text bytes.Buffer
	list := map[string]any{"apiVersion": "v1", "kind": "List", "metadata": map[string]any{"resourceVersion": ""}, "items": items}
	if err := p.writeDocument(&text, list); err != nil {
		return err
	}
	_, err := text.WriteTo(p.out)
	return err
}

// printEach continues the current table, or prints each object by itself.
func (p *printer) printEach(s section) error {
	var text bytes.Buffer
	switch {
	case p.format.isTable():
		p.writeTable(&text, s)
	case p.format.name == "name":
		for _, item := range s.Rows {
			fmt.Fprintln(&text, query{resource: s.resource}.only(item.Object))
		}
	default:
		for _, item := range s.Rows {
			if err := p.writeDocument(&text, withoutManagedFields(item.Object)); err != nil {
				return err
			}
		}
	}
	_, err := text.WriteTo(p.out)
	return err
}

func withoutManagedFields(obj *object) map[string]any {
	obj.SetManagedFields(nil)
	return obj.Object
}

func (p *printer) writeDocument(text *bytes.Buffer, document map[string]any) error {
	switch p.format.name {
	case "json":
		encoder := json.NewEncoder(cmdline.EscapedJSON{Out: text})
		encoder.SetIndent("", "    ")
		return encoder.Encode(document)
	case "yaml":
		if p.started {
			text.WriteString("---\n")
		}
		p.started = true
		data, err := cmdline.MarshalYAML(document)
		text.Write(data)
		return err
	}
	var values bytes.Buffer
	if err := p.format.template.execute(&values, document); err != nil {
		return err
	}
	if terminalOf(p.out) >= 0 {
		text.WriteString(cmdline.PrintableLines(values.String()))
	} else { // scripts need the exact values
		text.Write(values.Bytes())
	}
	return nil
}

// writeTable aligns the columns itself, since a tabwriter forgets their widths between the changes of a watch.
func (p *printer) writeTable(text *bytes.Buffer, s section) {
	const padding, minWidth = 3, 6
	if len(s.Rows) == 0 {
		return
	}
	lines := p.cells(s)
	if p.started || p.noHeaders {
		lines = lines[1:]
	}
	p.started = true
	for _, line := range lines {
		for i, cell := range line {
			if i == len(p.widths) {
				p.widths = append(p.widths, minWidth)
			}
			p.widths[i] = max(p.widths[i], utf8.RuneCountInString(cell)+padding)
		}
	}
	for _, line := range lines {
		for i, cell := range line {
			text.WriteString(cell)
			if i < len(line)-1 {
				text.WriteString(strings.Repeat(" ", p.widths[i]-utf8.RuneCountInString(cell)))
			}
		}
		text.WriteByte('\n')
	}
}

// cells returns the header and the rows of a table.
func (p *printer) cells(s section) [][]string {
	lines := make([][]string, 1+len(s.Rows))
	addColumn := func(header string, cell func(row) string) {
		lines[0] = append(lines[0], printable(strings.ToUpper(header)))
		for i, item := range s.Rows {
			lines[1+i] = append(lines[1+i], printable(cell(item)))
		}
	}
	if p.withNamespace && s.resource.Namespaced {
		addColumn("Namespace", func(item row) string { return item.Object.GetNamespace() })
	}
	for i, column := range s.Columns {
		if column.Priority > 0 && p.format.name != "wide" {
			continue
		}
		addColumn(column.Name, func(item row) string {
			switch {
			case i >= len(item.Cells) || item.Cells[i] == nil:
				return ""
			case column.Format == "name" && p.withType:
				return s.resource.typeName() + "/" + formatValue(item.Cells[i])
			}
			return formatValue(item.Cells[i])
		})
	}
	if p.withLabels {
		addColumn("Labels", func(item row) string { return labels.FormatLabels(item.Object.GetLabels()) })
	}
	return lines
}
