package vary

import (
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// In the first three patterns, the first group is the number to increase.
var (
	version = regexp.MustCompile(`^v?\d+\.(?:\d+\.)?(\d+)(?:[-+][\w.+-]+)?$`)
	amount  = regexp.MustCompile(`^(\d+)(?:\.\d+)?(?:[kKMGTPE]i?[bB]?|[mg]b?|%|(?:[num]?s|[mhdwy])(?:\d+[a-z]+)*)?$`)
	setting = regexp.MustCompile(`(?m)(?:= *|: +|":)([1-9]\d{1,8}) *(?:[,;}]|$)`)

	assignment = regexp.MustCompile(`^[\w.-]+( = |: )\S`)
	cron       = regexp.MustCompile(`^([\d*][\d*/,-]* ){2}([\w*/,?-]+ ){2,3}[\w*/,?-]+$`)
	domain     = regexp.MustCompile(`^(\*\.|[\w.+-]+@)?([a-z0-9-]+\.)+[a-z]{2,}$`)
	fileName   = regexp.MustCompile(`^\.{0,2}/\S*$|^[\w./-]+\.(conf|cfg|ya?ml|json|toml|ini|txt|pem|crt|key|log|db|sh|xml|properties)$`)
	imageName  = regexp.MustCompile(`[._](images?|image_name|repository)$|[._]image\.name$`)
	image      = regexp.MustCompile(`^(?:[\w.:-]+/)*([\w.-]+(?::[\w.-]+)?(?:@\w+:\w+)?)$`)
)

// sameShape returns strings of the same sort as s, or nil if the sort is not recognized. They may include s.
func (t *table) sameShape(f field, s string) []string {
	line := strings.TrimRight(s, "\n")
	switch {
	case line == "":
		return nil
	case strings.Contains(s, "-----BEGIN "), s[0] == '<':
		return []string{s + "\n"}
	case strings.ContainsAny(s, "{[") && json.Valid([]byte(s)):
		return append(increase(setting, s), s+"\n")
	case strings.Contains(line, "\n"), assignment.MatchString(s):
		return append(increase(setting, s), line+"\n# varied\n")
	case line != s:
		return surround("", s[len(line):], t.sameShape(f, line)...)
	}
	for _, family := range t.Families {
		if slices.Contains(family, s) {
			return family
		}
	}
	for _, layout := range []string{time.RFC3339, time.DateOnly, time.TimeOnly, "15:04"} {
		if at, err := time.Parse(layout, s); err == nil {
			return []string{at.Add(25 * time.Hour).Format(layout)}
		}
	}
	switch m := image.FindStringSubmatch(s); {
	case m != nil && (imageName.MatchString(f.words) || hasRepositoryAndTag(s, m[1])):
		return surround("registry.invalid/", "/"+m[1], "alpha", "bravo")
	case s == "100%":
		return []string{"99%"}
	case version.MatchString(s):
		return increase(version, s)
	case amount.MatchString(s):
		return increase(amount, s)
	case cron.MatchString(s):
		return surround("", s[strings.Index(s, " "):], "7", "11")
	case strings.HasPrefix(s, "@every "):
		return surround("@every ", "", increase(amount, s[len("@every "):])...)
	case fileName.MatchString(s):
		stem := strings.TrimSuffix(strings.TrimSuffix(s, path.Ext(s)), "/")
		if strings.Trim(stem, ".") == "" {
			stem = s
		}
		return surround(stem, s[len(stem):], "2", "3")
	}
	return addresses(s)
}

func hasRepositoryAndTag(name, base string) bool {
	return strings.Contains(name, "/") && strings.Contains(base, ":")
}

// addresses is like sameShape, for IP addresses, CIDRs, URLs, host names and email addresses.
func addresses(s string) []string {
	if ip, err := netip.ParseAddr(s); err == nil {
		if ip.Is4() {
			return []string{"192.0.2.10", "192.0.2.11"}
		}
		return []string{"2001:db8::10", "2001:db8::11"}
	}
	if cidr, err := netip.ParsePrefix(s); err == nil {
		if cidr.Addr().Is4() {
			return surround("", "/"+strconv.Itoa(max(24, cidr.Bits())), "198.51.100.0", "203.0.113.0")
		}
		return surround("", "/"+strconv.Itoa(max(48, cidr.Bits())), "2001:db8:1::", "2001:db8:2::")
	}
	hosts := []string{"alpha.example.invalid", "bravo.example.invalid"}
	if u, err := url.Parse(s); err == nil && u.Host != "" {
		port := u.Port()
		for i, host := range hosts {
			u.Host = strings.TrimSuffix(host+":"+port, ":")
			hosts[i] = u.String()
		}
		return hosts
	}
	if host, port, err := net.SplitHostPort(s); err == nil && port != "" && strings.Trim(port, "0123456789") == "" {
		if host == "" {
			return surround(":", "", increase(amount, port)...)
		}
		if alike := addresses(host); alike != nil {
			hosts = alike
		}
		return []string{net.JoinHostPort(hosts[0], port), net.JoinHostPort(hosts[1], port)}
	}
	if m := domain.FindStringSubmatch(s); m != nil {
		return surround(m[1], "", hosts...)
	}
	return nil
}

// increase returns s with the number in the first group of re increased by one, and by two.
func increase(re *regexp.Regexp, s string) []string {
	m := re.FindStringSubmatchIndex(s)
	if m == nil {
		return nil
	}
	digits := s[m[2]:m[3]]
	n, err := strconv.ParseUint(digits, 10, 63)
	if err != nil {
		return nil
	}
	return surround(s[:m[2]], s[m[3]:], fmt.Sprintf("%0*d", len(digits), n+1), fmt.Sprintf("%0*d", len(digits), n+2))
}

func surround(prefix, suffix string, middles ...string) (out []string) {
	for _, middle := range middles {
		out = append(out, prefix+middle+suffix)
	}
	return out
}
