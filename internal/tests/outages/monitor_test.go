package outages

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/controlplane"
)

var promtool = flag.String("promtool", "", "the binary with which TestAlerts evaluates the rules on all faults")

const (
	rulesFile      = "../../../docs/alerts.yml"
	scrapeInterval = 15 * time.Second
)

// monitor scrapes as Prometheus does.
type monitor struct {
	t       *testing.T
	targets map[string]*controlplane.ControlPlane // by instance
	scrapes []map[string]string                   // values by series
}

// watch lets time pass, in whole intervals.
func (m *monitor) watch(d time.Duration) {
	for range d / scrapeInterval {
		time.Sleep(scrapeInterval)
		m.scrape()
	}
}

func (m *monitor) scrape() {
	values := map[string]string{}
	for instance, cp := range m.targets {
		response := httptest.NewRecorder()
		cp.HandlerFor(authn.System("admin")).ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/metrics", nil))
		require.Equal(m.t, http.StatusOK, response.Code, "%s: %s", instance, response.Body)
		for line := range strings.SplitSeq(response.Body.String(), "\n") {
			if strings.HasPrefix(line, "keelson_") {
				at := strings.LastIndexByte(line, ' ')
				name, labels, _ := strings.Cut(line[:at], "{")
				values[fmt.Sprintf("%s{instance=%q,%s", name, instance, cmp.Or(labels, "}"))] = line[at+1:]
			}
		}
	}
	m.scrapes = append(m.scrapes, values)
}

// values returns the values of the last scrape whose series have a name and some labels.
func (m *monitor) values(name string, labels ...string) (values []float64) {
	for series, text := range m.scrapes[len(m.scrapes)-1] {
		if strings.HasPrefix(series, name+"{") && !slices.ContainsFunc(labels, func(l string) bool { return !strings.Contains(series, l) }) {
			value, err := strconv.ParseFloat(text, 64)
			require.NoError(m.t, err)
			values = append(values, value)
		}
	}
	slices.Sort(values)
	return values
}

func findIn(t *testing.T, file, pattern string) []string {
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	found := regexp.MustCompile(pattern).FindAllString(string(text), -1)
	require.NotEmpty(t, found)
	return slices.Compact(slices.Sorted(slices.Values(found)))
}

// requireFired has promtool check that exactly these alerts have fired at some time. Call it outside of the bubble.
func (m *monitor) requireFired(t *testing.T, alerts []string) {
	type object = map[string]any
	used, columns := findIn(t, rulesFile, `keelson_\w+`), map[string][]string{}
	for i, scrape := range m.scrapes {
		for series, value := range scrape {
			if name, _, _ := strings.Cut(series, "{"); !slices.Contains(used, name) {
				continue
			}
			if columns[series] == nil {
				columns[series] = slices.Repeat([]string{"stale"}, len(m.scrapes))
			}
			columns[series][i] = value
		}
	}
	var input, want []object
	for series, values := range columns {
		input = append(input, object{"series": series, "values": strings.Join(values, " ")})
	}
	for _, alert := range alerts {
		want = append(want, object{"labels": fmt.Sprintf(`{alertname="Keelson%s"}`, alert), "value": 1})
	}
	query := object{
		"expr":        `group by (alertname) (count_over_time(ALERTS{alertstate="firing"}[1d]))`,
		"eval_time":   (time.Duration(len(m.scrapes)-1) * scrapeInterval).String(),
		"exp_samples": want,
	}
	rules, err := filepath.Abs(rulesFile)
	require.NoError(t, err)
	data, err := json.Marshal(object{
		"rule_files": []string{rules}, "evaluation_interval": scrapeInterval.String(),
		"tests": []object{{"interval": scrapeInterval.String(), "input_series": input, "promql_expr_test": []object{query}}},
	})
	require.NoError(t, err)
	file := filepath.Join(t.TempDir(), "test.yml")
	require.NoError(t, os.WriteFile(file, data, 0o600))
	runPromtool(t, "test", "rules", file)
}

func runPromtool(t *testing.T, args ...string) {
	output, err := exec.CommandContext(t.Context(), *promtool, args...).CombinedOutput()
	require.NoError(t, err, "%s", output)
}
