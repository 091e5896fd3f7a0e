package crontab

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/robfig/cron/v3"
	"github.com/stretchr/testify/require"
)

// items returns valid and invalid items of a list.
func items() (all []string) {
	values := []string{"", "*", "?", "0", "1", "6", "7", "07", "+7", "8", "12", "31", "60", "mon", "FRİ", "ſun", "Dec", "x", "1-2", "3,4"}
	steps := []string{"", "/", "/0", "/1", "/2", "/7", "/07", "/8", "/-1", "/1/1", "/9223372036854775807", "/9223372036854775808"}
	for _, step := range steps {
		for _, from := range values {
			all = append(all, from+step)
			for _, to := range values {
				all = append(all, from+"-"+to+step)
			}
		}
	}
	return all
}

// requireSameAsLibrary compares with the parser that kube-apiserver uses.
func requireSameAsLibrary(t *testing.T, text string) {
	want, wantErr := parseStandard(text)
	got, err := Parse(text)
	if spec, ok := want.(*cron.SpecSchedule); ok {
		want = wallClock{*spec}
	}
	require.Equal(t, want, got, "%q", text)
	if Excerpt(text) == text {
		require.Equal(t, fmt.Sprint(wantErr), fmt.Sprint(err), "%q", text)
	}
}

func TestFieldsMatchTheLibrary(t *testing.T) {
	for _, item := range items() {
		for _, form := range []string{"%s * * * *", "1 %s * * *", "1 1 %s * 1", "1 1 1 %s *", "1 1 1 1 %s"} {
			requireSameAsLibrary(t, fmt.Sprintf(form, item))
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, text := range []string{
		"", " ", " @daily", "@daily ", "1\t2\n3\u00a04 5 ", ", , , , ,", "1 2 3 4 5 6 7 8 9 10 11 12",
		"TZ=UTC", "TZ=UTC ", "TZ=UTC\t* * * * *",
		"TZ= * * * * *", "TZ=x *", "CRON_TZ=Asia/Tokyo  1 2 3 4 5", "TZ=UTC TZ=UTC * * * *", "TZ=UTC  @every 1m ",
	} {
		f.Add(text)
	}
	f.Fuzz(requireSameAsLibrary)
}

func TestParseWithSeven(t *testing.T) {
	seven := regexp.MustCompile(`^([0-7]-)?7(/[1-7])?$`)
	for _, item := range items() {
		if strings.Contains(item, ",") {
			continue
		}
		want, wantErr := Parse("* * * * " + item)
		got, err := ParseWithSeven("* * * * " + item)
		require.Equal(t, wantErr == nil || seven.MatchString(item), err == nil, item)
		if wantErr == nil {
			require.Equal(t, want, got, item)
		}
	}
	for with, without := range map[string]string{"7": "0", "7/2": "0", "7-7": "0", "0-7": "0-6", "1-7/3": "0,1,4", "2-7/2": "2,4,6"} {
		want, err := Parse("* * 1 * " + without)
		require.NoError(t, err)
		got, err := ParseWithSeven("* * 1 * " + with)
		require.NoError(t, err)
		require.Equal(t, want, got, with)
	}
}
