package dashboard

import (
	"cmp"
	"html/template"
	"maps"
	"net/url"
	"strconv"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/util/duration"
)

// page is the data of the templates. At most one of Overview, Kinds, Results, List and Object is set.
type page struct {
	query url.Values

	Brand      string
	Links      []Link
	Title      string
	User       string
	CanLogOut  bool
	Namespace  string // the filter; empty means all
	Namespaces []string
	Navigation []resourceGroup
	Resource   *resource
	Failure    *failure
	Notice     string // on the login page
	Unknown    error  // why the list of problems is unknown

	Overview *overview
	Kinds    []resourceGroup
	Results  *results
	List     *list
	Object   *objectPage
}

func newPage(query url.Values, cfg *Config) *page {
	namespace := strings.TrimSpace(query.Get("ns"))
	return &page{query: query, Brand: cmp.Or(cfg.Title, "Keelson"), Links: cfg.Links, Title: "Dashboard", Namespace: namespace}
}

// Param returns a parameter of the page's URL.
func (p *page) Param(name string) string { return p.query.Get(name) }

// With returns this page's URL with parameters replaced, given as names and values. An empty value removes one.
func (p *page) With(pairs ...string) string { return link(maps.Clone(p.query), pairs) }

// Link returns the URL of another page, with the same namespace filter.
func (p *page) Link(pairs ...string) string {
	return link(url.Values{}, append([]string{"ns", p.Namespace}, pairs...))
}

// ObjectLink returns the URL of an object's page.
func (p *page) ObjectLink(r *resource, namespace, name string) string {
	if r == nil || name == "" {
		return ""
	}
	if r.Namespaced {
		name = namespace + "/" + name
	}
	return p.Link("kind", r.Name(), "object", name)
}

func link(query url.Values, pairs []string) string {
	for i := 0; i+1 < len(pairs); i += 2 {
		if query.Del(pairs[i]); pairs[i+1] != "" {
			query.Set(pairs[i], pairs[i+1])
		}
	}
	return "?" + query.Encode()
}

// first returns the beginning of a list, and how many elements that lacks. A page that shows it must also show the count.
func first[T any](all []T, most int) (_ []T, omitted int) {
	n := min(len(all), most)
	return all[:n], len(all) - n
}

func templateFuncs() template.FuncMap {
	return template.FuncMap{"age": age, "count": formatCount, "tone": wordTone, "shortage": describeShortage}
}

// age formats the time since t as kubectl does.
func age(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return duration.HumanDuration(max(0, time.Since(t)))
}

// parseTime returns the zero time for a field that is missing or malformed.
func parseTime(text string) time.Time {
	t, _ := time.Parse(time.RFC3339, text)
	return t
}

// formatCount separates thousands with commas.
func formatCount(n int) string {
	text := strconv.Itoa(n)
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}
